# SPDX-License-Identifier: MIT
#
# Converts --help to a man page.  Variables: name, summary, version.
#
# A line that ends in a colon is a heading.  An entry is indented by two spaces; its description
# follows after two or more spaces, or on lines that are indented further.

function roff(text,    out, i, c) {
    sub(/^ +/, "", text)
    for (i = 1; i <= length(text); i++) {
        c = substr(text, i, 1)
        out = out (c == "\\" ? "\\e" : c == "-" ? "\\-" : c == "'" ? "\\(aq" : c)
    }
    return "\\&" out
}

BEGIN {
    print ".TH " toupper(name) " 1 \"\" \"Gradwire " version "\" \"User Commands\"\n.nh\n.ad l"
    print ".SH NAME\n" name " \\- " summary "\n.SH SYNOPSIS"
    state = "usage"
}

state == "usage" {
    if (sub(/^([Uu]sage:)? +[^ ]+/, "")) {
        print (NR > 1 ? ".br\n" : "") ".B " roff(name) "\n" roff($0)
        next
    }
    print ".SH DESCRIPTION"
    state = "heading"
}

/^$/ {
    if (state != "heading")
        state = "gap"
    next
}

/^[^ ].*:$/ {
    sub(/:$/, "")
    match($0, /^[^(]*/)
    print ".SH " roff(toupper(substr($0, 1, RLENGTH)) substr($0, RLENGTH + 1))
    state = "heading"
    next
}

/^  [^ ]/ {
    entry = substr($0, 3)
    end = index(entry "  ", "  ")
    print ".TP\n\\fB" roff(substr(entry, 1, end - 1)) "\\fR"
    if (end < length(entry))
        print roff(substr(entry, end))
    state = "entry"
    next
}

state == "gap" || (state == "entry" && /^[^ ]/) { print ".PP" }
/^[^ ]/ { state = "text" }
{ print roff($0) }

END {
    print ".SH FILES\nUnder the installation prefix, such as /usr:"
    print ".TP\n.I share/doc/gradwire\nguides and the configuration reference"
    print ".TP\n.I share/gradwire/examples\nexample configurations"
    print ".SH SEE ALSO"
    count = split("gradwire-coordinator gradwire-node gradwire-net rdt-cat", pages, " ")
    for (i = 1; i <= count; i++)
        if (pages[i] != name)
            print ".BR " roff(pages[i]) " (1)" (i < count ? "," : "")
}

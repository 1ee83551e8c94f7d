# SPDX-License-Identifier: MIT
"""The README's installation and first example, on a minimal Debian 12 that debootstrap makes. Needs root and 12 GB.

A user with sudo installs the working tree, fine-tunes a tiny model, and repeats the installation.
containers.py installs as root, in a separate build.
"""
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

LIMIT_S = 3600  # only ends a hang
CHECKOUT, PREFIX = "/home/user/a checkout", "/home/user/.local"
# So that apt and pip reach their packages as they do on this machine.
NETWORK_FILES = ("/etc/hosts", "/etc/pip.conf", "/usr/local/share/ca-certificates")
ENVIRONMENT = {name: value for name, value in os.environ.items()
               if name.startswith("PIP_") or name.lower().endswith("_proxy")}
ENVIRONMENT |= {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "LANG": "C.UTF-8"}
# No mount or process outlives a command.
CONTAINED = ["unshare", "--mount", "--pid", "--kill-child"]
MAKE_MODEL = """
import tokenizers, transformers
core = tokenizers.ByteLevelBPETokenizer()
core.train("examples/orders.jsonl", vocab_size=400, special_tokens=["<s>", "</s>"], show_progress=False)
core.save("tokenizer.json")
template = ("{% for m in messages %}<s>{{ m.role }}:{{ m.content }}</s>{% endfor %}"
            "{% if add_generation_prompt %}<s>assistant:{% endif %}")
transformers.PreTrainedTokenizerFast(tokenizer_file="tokenizer.json", eos_token="</s>",
                                     chat_template=template).save_pretrained("base")
transformers.set_seed(0)
config = transformers.LlamaConfig(vocab_size=400, hidden_size=32, intermediate_size=64, num_hidden_layers=2,
                                  num_attention_heads=2, bos_token_id=0, eos_token_id=1)
transformers.LlamaForCausalLM(config).save_pretrained("base")
"""


def run(root, user, *words):
    print(f"== as {user}: {shlex.join(words)}", flush=True)
    subprocess.run([*CONTAINED, f"--root={root}", f"--wd={CHECKOUT}", "--mount-proc", "runuser", "-u", user, "--",
                    *words], env=ENVIRONMENT, stdin=subprocess.DEVNULL, timeout=LIMIT_S, check=True)


def bootstrap(root):
    mirrors = subprocess.check_output(["apt-get", "indextargets", "--format", "$(REPO_URI)", "Codename: bookworm",
                                       "Origin: Debian"], text=True).split()
    subprocess.run([*CONTAINED, "--mount-proc", "debootstrap", "--variant=minbase", "--include=sudo", "bookworm", root,
                    *mirrors[:1]], timeout=LIMIT_S, check=True)
    subprocess.run(["cp", "-rL", "--parents", *filter(os.path.exists, NETWORK_FILES), root], check=True)
    (root / "etc/sudoers.d/user").write_text('Defaults env_keep += "*_proxy"\nuser ALL=(ALL) NOPASSWD: ALL\n')


def copy_working_tree(checkout):
    names = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"],
                                    cwd=manual.ROOT, text=True).splitlines()
    for name in names:
        if (manual.ROOT / name).exists():
            (checkout / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(manual.ROOT / name, checkout / name, follow_symlinks=False)


def check_first_use(root, checkout):
    install = manual.command("README", "tools/install")
    assert manual.command("install", "tools/install") == install
    run(root, "user", *install)
    for name in ("man/man1/gradwire.1", "bash-completion/completions/gradwire", "zsh/site-functions/_gradwire",
                 "fish/vendor_completions.d/gradwire.fish"):
        run(root, "user", "test", "-s", f"{PREFIX}/share/{name}")
    (library,) = Path(f"{root}{PREFIX}").rglob("libtorch_cpu.so")
    assert library.stat().st_nlink > 1, "PyTorch is not a link into uv's cache"
    run(root, "user", "env", "HF_HUB_OFFLINE=1", f"{PREFIX}/lib/gradwire-env/bin/python", "-c",
        f"import bitsandbytes{MAKE_MODEL}")
    run(root, "user", "env", f"PATH={PREFIX}/bin:/usr/bin", "HF_HUB_OFFLINE=1", "GRADWIRE_BIND=127.0.0.1:0",
        *manual.command("README", "gradwire finetune", {r"HuggingFaceTB/\S+": "base"}), "--listen", "127.0.0.1")
    report = json.loads((checkout / "orders/report.json").read_text())
    assert report["after"]["loss"] < report["before"]["loss"], report


def check_update(root, checkout):
    """It installs changed code of the same version, and keeps a command that is not its own."""
    (checkout / "python/gradwire/added.py").touch()
    other = Path(f"{root}{PREFIX}/bin/gradwire-node")
    other.unlink()
    other.write_text("other")
    run(root, "user", "tools/install", "--prefix", "../.local", "--unlocked")
    run(root, "user", f"{PREFIX}/lib/gradwire-env/bin/python", "-c", "import gradwire.added")
    run(root, "user", f"{PREFIX}/bin/gradwire-coordinator", "--version")
    assert other.read_text() == "other"


def main():
    (manual.ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=manual.ROOT / "build") as work:  # /tmp may forbid devices and setuid
        root = Path(work, "root")
        checkout = Path(f"{root}{CHECKOUT}")
        bootstrap(root)
        copy_working_tree(checkout)
        run(root, "root", "sh", "-c", "useradd user && chown -R user: /home/user")
        check_first_use(root, checkout)
        check_update(root, checkout)


if __name__ == "__main__":
    main()

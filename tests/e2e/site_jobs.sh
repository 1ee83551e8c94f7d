#!/bin/sh
# SPDX-License-Identifier: MIT
#
# Runs a training, a product and a search on two nodes, in the guest of site_settings.py.  The setting's file may
# replace the functions below.  In the end, the folder `out` goes to the console as an archive.

ADDRESS=127.0.0.1:7171
NODES=2

# Puts the setting into force.
set_up() { :; }

# Prints what the test needs besides the results, such as proof that the setting was in force.
report() { :; }

# start_node NAME
start_node() {
    gradwire-node --join $ADDRESS --token-file /etc/gradwire/token --stay --threads 2 --name "$1" 2>"out/$1.log" &
}

# coordinate NAME WORD...: runs the coordinator in place of this shell.  The guest's time is virtual.
coordinate() {
    name=$1
    shift
    echo "$name begins after $(cut -d' ' -f1 /proc/uptime) s"
    exec timeout -s KILL 300 gradwire-coordinator "$@" --listen $ADDRESS --nodes $NODES \
        --token-file /etc/gradwire/token --json >"out/$name.json" 2>>"out/$name.log"
}

# job NAME WORD...
job() {
    (coordinate "$@")
    echo $? >"out/$1.status"
}

search() {
    job "$1" nearest queries.npy corpus.npy --metric dot --top 5 -o "out/$1.npz"
}

# shellcheck source=/dev/null
. /home/setting.sh
cd /home || exit
mkdir out
chmod 600 /etc/gradwire/token
set_up >out/set_up.log 2>&1
start_node first
start_node second
job training train run.json --out run
job product matmul corpus.npy vector.npy -o out/product.npy
search search
cp run/model.safetensors out
report >out/report.log 2>&1

echo 1 >/proc/sys/kernel/printk
echo "archive begins"
tar -cz -C out . | base64
echo "archive ends"
stty sane # waits for the console to drain
reboot -f

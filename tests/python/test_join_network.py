# SPDX-License-Identifier: MIT
"""`gradwire run`, `finetune` and `join` train across network namespaces, through kills, moves and firewalls."""
import importlib.util
import json
import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

from gradwire._hosting.net._ticket import Ticket
from join_case import JoinCase, wait_until

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual  # noqa: E402

os.environ["PATH"] += ":/usr/sbin:/sbin"
TICKET = r"gw1\S+"

# Each member notes the steps that it takes in company. The file `end` on the host ends the run.
SCRIPT = """
import os, time, torch
from gradwire.torch import Elastic

torch.manual_seed(0)
model = torch.nn.Linear(4, 1)
with Elastic(model, torch.optim.SGD(model.parameters(), lr=0.01), mode="sync", checkpoint_every=1) as run:
    for x in run.batches(torch.randn(256, 4), batch=8, micro_batch=1, steps=100_000):
        loss = model(x).square().mean()
        loss.backward()
        time.sleep(0.03)
        if run.step(loss) and run.members > 1:
            print(f"together at step {run.steps}", flush=True)
        if os.path.exists("end"):
            run.stop()
torch.save(model.state_dict(), "model.pt")
"""

# Each rank gets layers, whatever speeds they measure. The steps are slow until the file END exists.
SPLIT_SCRIPT = """
import os, time, torch
from gradwire.torch import Split
from gradwire.torch.split import _placement, _run

_run.Placement = lambda *given, **options: _placement.Placement(*given, **options | {"stands_by": False})
torch.manual_seed(0)
model = torch.nn.Sequential(*(torch.nn.Linear(64, 64) for _ in range(4)))
data = torch.utils.data.TensorDataset(torch.randn(64, 64), torch.randn(64, 64))
with Split(model, loss=torch.nn.functional.mse_loss) as run:
    for loss in run.train(data, batch=8, epochs=8, optimizer=lambda parameters: torch.optim.SGD(parameters, 0.1)):
        if run.steps == 1:
            for layer in model:
                layer.register_forward_hook(lambda *_: print("computed a layer", flush=True))
        print(f"together at step {run.steps}", flush=True)
        time.sleep(0 if os.path.exists(os.environ["END"]) else 0.5)
print(f"last loss {loss}", flush=True)
"""

# A sitecustomize for the members of finetune. Steps are noted, and slow until the file END exists.
PACE = """
import os, sys, time

if any(name in " ".join(sys.orig_argv) for name in ("._worker", "._member_program")):
    from torch.optim.optimizer import register_optimizer_step_post_hook

    def pace(optimizer, *_):
        if "GRADWIRE_JOIN" not in os.environ:
            return
        print(f"took step {int(next(iter(optimizer.state.values()))['step'])}", flush=True)
        time.sleep(0 if os.path.exists(os.environ["END"]) else 0.5)

    register_optimizer_step_post_hook(pace)
"""


def tiny_llama():
    """Its files, made without the time that importing transformers takes."""
    import numpy as np
    import safetensors.numpy
    import tokenizers

    words = ["</s>", "?", "ping", "pong"]
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel({word: words.index(word) for word in words}, "?"))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    linear = [*(f"self_attn.{name}" for name in "qkvo"), "mlp.gate", "mlp.up", "mlp.down"]
    shapes = {"embed_tokens": (4, 8), **{f"layers.0.{name}_proj": (8, 8) for name in linear},
              **dict.fromkeys(("norm", "layers.0.input_layernorm", "layers.0.post_attention_layernorm"), (8,))}
    generator = np.random.default_rng(0)
    weights = {f"model.{name}.weight": generator.standard_normal(shape, np.float32) for name, shape in shapes.items()}
    config = {"model_type": "llama", "vocab_size": 4, "hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1,
              "num_attention_heads": 1, "tie_word_embeddings": True, "bos_token_id": 0, "eos_token_id": 0}
    return {"config.json": json.dumps(config), "model.safetensors": safetensors.numpy.save(weights, {"format": "pt"}),
            "tokenizer.json": tokenizer.to_str(),
            "tokenizer_config.json": '{"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "</s>"}'}


class Machine:
    """A network namespace, optionally attached to a gateway."""

    def __init__(self, case, gateway=None, subnet=None):
        holder = case.enterContext(subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; exec cat"],
                                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        holder.stdout.readline()
        self.enter = ("nsenter", "-t", str(holder.pid), "-n")
        self.shell("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward")
        if gateway:
            link = f"to{holder.pid}"
            gateway.shell(f"ip link add name {link} type veth peer name up0 netns {holder.pid};"
                          f"ip addr add {subnet}.1/24 dev {link}; ip link set dev {link} up")
            self.shell(f"ip addr add {subnet}.2/24 dev up0; ip link set dev up0 up;"
                       f"ip route add default via {subnet}.1")

    def shell(self, script):
        subprocess.run([*self.enter, "sh", "-ec", script], check=True)


NAT = """nft 'table ip test {
    chain out { type nat hook postrouting priority 0; oifname "up0" masquerade random; }
    chain in { type filter hook input priority 0; iifname "up0" ct state new drop; }
}'"""


def wait_for_further_steps(command):
    """More than can have been in flight."""
    count = command.log().count("together")
    wait_until(lambda: command.log().count("together") > count + 3, command.log)


class NetworkTest(JoinCase):
    def setUp(self):
        super().setUp()
        router = self.router = Machine(self)
        gateway = Machine(self, router, "10.77.2")
        gateway.shell(NAT)
        self.machines = {"host": Machine(self, router, "10.77.0"), "first": Machine(self, router, "10.77.1"),
                         "hidden": Machine(self, gateway, "192.168.1")}

    def start(self, machine, *words, **options):
        return super().start(machine, *words, prefix=self.machines[machine].enter, **options)

    def pass_only(self, protocol):
        """The router then forwards nothing but connections to that port of the host."""
        self.router.shell(f"""nft 'flush ruleset; table ip wall {{ chain pass {{
            type filter hook forward priority 0; policy drop; {protocol} dport 7171 accept; {protocol} sport 7171 accept
        }}; }}'""")

    def reset_streams(self):
        command = [*self.machines["host"].enter, "ss", "-Htn", "state", "established"]
        ports = re.findall(r"(?m):(\d+)\s*$", subprocess.check_output(command, text=True))
        self.assertGreaterEqual(len(ports), 2, "control and training have a stream each")
        self.router.shell(f"nft 'insert rule ip wall pass tcp sport {{ {', '.join(ports)} }} reject with tcp reset'")

    def start_pair(self, script, joiner, **options):
        self.write({"train.py": script, "data": os.urandom(2_000_000)})
        host = self.start("host", "run", "--nodes", "2", "--out", "out", "train.py", **options)
        joined = self.start(joiner, "join", "--yes", host.ticket(), **options)
        joined.wait_for("together")
        return host, joined

    def finish_pair(self, host, joined):
        self.write({"end": ""})
        host.expect(0)
        joined.expect(0, "the run has finished")
        self.assertEqual(joined.log().count("starting 1 member"), 1)

    def test_one_port_is_enough_while_the_protocol_changes_and_streams_break(self):
        self.pass_only("udp")
        host, hidden = self.start_pair(SCRIPT, "hidden")
        self.pass_only("tcp")
        hidden.wait_for("over TCP, since UDP gets no answer")
        wait_for_further_steps(hidden)
        self.reset_streams()
        wait_for_further_steps(hidden)
        self.finish_pair(host, hidden)
        self.assertTrue(list(self.root.glob("host/out/from-*/model.pt")))

    def test_a_split_model_trains_through_one_tcp_port_and_broken_streams(self):
        self.pass_only("tcp")
        host, hidden = self.start_pair(SPLIT_SCRIPT, "hidden", environment={"END": str(self.root / "host/end")})
        host.wait_for(r"has connected from 10\.77\.2\.2 over TCP")
        for command in (host, hidden):
            command.wait_for("computed a layer")
        self.reset_streams()
        wait_for_further_steps(hidden)
        self.finish_pair(host, hidden)
        self.assertEqual(*(command.wait_for(r"last loss (\S+)")[1] for command in (host, hidden)))

    def test_a_member_leaves_an_address_that_still_sends_but_no_longer_receives(self):
        host, first = self.start_pair(SCRIPT, "first")
        self.machines["host"].shell("ip addr add 10.77.0.3/24 dev up0")
        wait_until(lambda: any("10.77.0.3" in path.read_text() for path in self.root.glob("first/**/announced")))
        self.machines["host"].shell("nft 'table ip old { chain in { type filter hook input priority 0; "
                                    "iif != lo ip daddr 10.77.0.2 drop; }; }'")
        first.wait_for(r"connected to 10\.77\.0\.3")
        wait_for_further_steps(first)
        self.finish_pair(host, first)

    def test_training_and_the_result_follow_both_sides_to_new_addresses(self):
        def assign(machine, subnet, number):
            self.machines[machine].shell(f"ip -4 addr flush dev up0; ip addr add {subnet}.{number}/24 dev up0;"
                                         f"ip route replace default via {subnet}.1")

        host, first = self.start_pair(SCRIPT, "first")
        assign("first", "10.77.1", 3)
        wait_for_further_steps(first)
        wait_until(lambda: "10.77.1.3" in (self.root / "host/out/.gradwire/contacts.json").read_text())

        self.machines["host"].shell("ip -4 addr flush dev up0")
        first.wait_for("lost the host")
        assign("host", "10.77.0", 3)
        first.wait_for(r"connected to 10\.77\.0\.3")
        word = host.wait_for(r"(?s)the ticket has changed.*gradwire join (gw1\w+)\n")[1]
        self.assertEqual(Ticket.parse(word).addresses, [("10.77.0.3", 7171)])
        wait_for_further_steps(first)

        host.kill()
        self.check_no_strays("host")
        assign("host", "10.77.0", 4)
        host = self.start("host", "run", "--nodes", "2", "--out", "out", "train.py")
        host.wait_for("(?s)resuming the run.*the ticket has changed.*together")
        self.assertNotIn("same ticket", host.log())
        wait_for_further_steps(first)
        self.finish_pair(host, first)
        self.assertTrue(list(self.root.glob("host/out/from-*/model.pt")))

    @unittest.skipUnless(all(map(importlib.util.find_spec, ("transformers", "peft"))), "needs transformers and peft")
    def test_finetune_survives_kills_of_the_host_and_of_a_machine_behind_nat(self):
        self.write(tiny_llama(), "host/base")
        self.write({"chats.jsonl": '{"prompt": "ping", "completion": "pong"}\n' * 20})
        self.write({"sitecustomize.py": PACE}, "pace")
        search = os.pathsep.join(filter(None, [str(self.root / "pace"), os.environ.get("PYTHONPATH")]))
        paced = {"PYTHONPATH": search, "END": str(self.root / "host/end")}
        words = [*manual.command("finetune", "gradwire finetune", {r"HuggingFaceTB/\S+": "base"})[1:],
                 *"--steps 100 --batch 2 --lr 0.02 --nodes 2".split()]
        host = self.start("host", *words, environment=paced)
        join = manual.command("finetune", "gradwire join", {TICKET: (ticket := host.ticket())})
        hidden = self.start("hidden", *join[1:], environment=paced)
        host.wait_for("(?s)Elastic on 2 devices.*took step 3\n")
        hidden.wait_for("(?s)received .*took step 3\n")
        wait_until(lambda: json.loads((self.root / "host/tuned/.gradwire/run.json").read_text())["phase"] == "training")
        group_run = (self.root / "host/tuned/coordinator/group.id").read_text().split()[1]
        self.assertEqual(group_run, Ticket.parse(ticket).run)

        host.kill()
        hidden.wait_for("lost the host")
        self.check_no_strays("host")
        host = self.start("host", *words, environment=paced)
        self.assertEqual(host.ticket(), ticket)
        self.assertGreater(resumed := int(host.wait_for(r"took step (\d+)\n")[1]), 3)

        def latest():
            return max(map(int, re.findall(r"took step (\d+)\n", hidden.log())))

        reached = max(resumed, latest())  # the host may take steps alone before the joiner is back
        wait_until(lambda: latest() > reached, hidden.log)
        self.assertEqual(hidden.log().count("starting 1 member"), 1)

        hidden.kill()
        self.check_no_strays("hidden")
        self.write({"end": ""})
        host.expect(0, "step 100/100", "saved the adapter")
        report = json.loads((self.root / "host/tuned/report.json").read_text())
        self.assertLess(report["after"]["loss"], report["before"]["loss"])
        self.assertEqual({member["home"]: member["state"] == "present" for member in report["group"]["members"]},
                         {True: True, False: False})
        self.assertRegex(host.log(), r"(?s)what each machine did:.*\(this machine\) computed .*resumed at step")

    def test_a_run_survives_kills_of_the_host_and_of_a_machine_behind_nat(self):
        start = self.start
        self.write({"train.py": SCRIPT, "data": os.urandom(2_000_000)})
        run = manual.command("join", "gradwire run", {" run ": " run --out out "})[1:]
        host = start("host", *run)
        ticket = host.ticket()
        first = start("first", *manual.command("join", "gradwire join", {TICKET: ticket})[1:], answer="yes\n")
        first.wait_for("together")
        hidden = start("hidden", "join", "--yes", ticket)
        hidden.wait_for(r"received 1.9 MiB .* from 10\.77\.1\.2\n")
        hidden.wait_for("together")

        first.kill()
        self.check_no_strays("first")
        host.kill()
        hidden.wait_for("lost the host")
        self.check_no_strays("host")
        reached = int(host.log().rpartition("together at step ")[2].split()[0])
        host = start("host", *run)
        self.assertEqual(host.ticket(), ticket)
        self.assertGreaterEqual(int(host.wait_for(r"together at step (\d+)\n")[1]), reached)
        self.assertEqual(hidden.log().count("starting 1 member"), 1)

        hidden.kill()
        self.check_no_strays("hidden")
        hidden = start("hidden", "join", "--yes", ticket)
        hidden.wait_for("(?s)all are cached.*together")
        self.write({"end": ""})
        host.expect(0)
        hidden.expect(0, "the run has finished")
        returned = wait_until(lambda: next(self.root.glob("host/out/from-*/model.pt"), None))
        self.assertEqual(returned.read_bytes().count(b"weight"), 1)
        start("hidden", "join", ticket).expect(0, "the run of this ticket has finished")


if __name__ == "__main__":
    if sys.argv[1:2] == ["inside"]:
        unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
    probe = subprocess.run(["unshare", "-Urn", "sh", "-ec", f"ip link add type veth; {NAT}"], capture_output=True)
    if probe.returncode:
        print("skipped: needs user namespaces, iproute2 and nftables")
        sys.exit(77)
    os.execvp("unshare", ["unshare", "-Urn", sys.executable, __file__, "inside", *sys.argv[1:]])

# SPDX-License-Identifier: MIT
"""gradwire.rdt over loopback."""
import signal
import unittest
from concurrent.futures import ThreadPoolExecutor

import gradwire
from gradwire import rdt


class EndpointTest(unittest.TestCase):
    def setUp(self):
        self.listener = self.enterContext(rdt.Listener("127.0.0.1:0"))
        self.client = self.enterContext(rdt.Endpoint.connect(self.listener.address, 60))
        self.server = self.enterContext(self.listener.accept(60))

    def test_messages_arrive_in_order_until_the_close(self):
        messages = [b"a\0b", b"", bytes(range(256)) * 4000, bytearray(b"end")]
        for message in messages:
            self.client.send(message)
        self.client.close()
        self.assertEqual(list(self.server), messages)
        self.assertRaises(gradwire.PeerError, self.server.send, b"late")
        self.assertRaisesRegex(gradwire.Error, "closed", self.client.send, b"late")

    def test_timeouts_and_bad_addresses(self):
        self.assertRaises(TimeoutError, self.server.receive, 0.01)
        self.assertRaises(TimeoutError, self.listener.accept, 0)
        self.assertRaisesRegex(gradwire.InputError, "HOST:PORT", rdt.Listener, "127.0.0.1:99999")
        self.assertRaisesRegex(gradwire.Error, "in use", rdt.Listener, self.listener.address)

    def test_ctrl_c_ends_a_wait(self):
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            self.server.receive()

    def test_close_ends_another_threads_wait(self):
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.server.receive)
            self.assertRaises(TimeoutError, waiting.result, 0.05)
            self.server.close()
            self.assertRaisesRegex(gradwire.Error, "closed", waiting.result)


if __name__ == "__main__":
    unittest.main()

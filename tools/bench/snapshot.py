"""snapshot.py ADDRESS MB - sends whoever asks at port 2379 a snapshot of that size, as an etcd does.

SPDX-License-Identifier: MIT
"""
import base64
import hashlib
import http.server
import json
import sys

PIECE = bytes(range(256)) * 128


def line(data):
    return json.dumps({"result": {"blob": base64.b64encode(data).decode()}}).encode() + b"\n"


class Etcd(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        digest, text = hashlib.sha256(), line(PIECE)
        self.send_response(200)
        self.end_headers()
        for _ in range(int(sys.argv[2]) * 1000000 // len(PIECE)):
            digest.update(PIECE)
            self.wfile.write(text)
        self.wfile.write(line(digest.digest()))


http.server.HTTPServer((sys.argv[1], 2379), Etcd).serve_forever()

# SPDX-License-Identifier: MIT
"""A listener of bad answers: python3 listener.py CONFIG.json

CONFIG is a list of {"address", "port", "kind", ...}.  Kinds:
  pages   answers "pages" {path: [status, body, {header: value}]}, "*" for every other path
  cut     promises more bytes than it sends        huge     sends for ever
  drip    a byte of the body every 50 ms           reset    resets after the request
  silent  reads and says nothing                   close    closes without a byte
  noise   answers what is not HTTP                 hole     a full queue: connections time out
  echo    answers the request itself                caller  answers the caller's port: that of a connection
  forgetful  answers the caller's port; /lose is counted, and closes the connection unanswered, /die also
          stops listening, /count answers the count, and /hang is never answered
  grpc    answers HTTP/2 with headers, then 20,000 bytes and trailers in one write, and stays connected
  proxy   writes a CONNECT request to the file "log", and tunnels to "to" [address, port], whatever it names
"token" is wanted as Authorization by what begins with /v3/.  "plain": true answers before it reads, as a server does that is spoken TLS to.  "tls": {"cert", "key", "ca"} puts TLS in front; with "ca" a client certificate is demanded.
Prints "ready" when all ports are open, ends when its standard input does.
"""
import asyncio
import errno
import json
import select
import socket
import ssl
import struct
import sys
import threading
import time

RESET = struct.pack("ii", 1, 0)


def request(conn):
    data = b""
    while b"\r\n\r\n" not in data:
        piece = conn.recv(4096)
        if not piece:
            return None
        if piece.startswith(b"\x16"):
            return "TLS, which this port does not speak"
        data += piece
    begin, _, body = data.partition(b"\r\n\r\n")
    while len(body) < length_of(begin):
        body += conn.recv(4096)
    return path_of(begin)


class Pages(asyncio.Protocol):
    """Pages on a plain port, without a thread for each client: tools/bench/probe.lua has hundreds."""

    def __init__(self, spec):
        self.spec = spec
        self.data = b""

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.data += data
        begin, sep, body = self.data.partition(b"\r\n\r\n")
        if not sep or len(body) < length_of(begin):
            return
        self.data = body[length_of(begin):]
        if self.spec["kind"] == "echo":
            whole = begin + sep + body[:length_of(begin)]
            self.transport.write(head(200, len(whole)) + whole)
            return
        if self.spec["kind"] == "caller":
            port = str(self.transport.get_extra_info("peername")[1]).encode()
            self.transport.write(head(200, len(port)) + port)
            return
        self.transport.write(self.refused(begin) or page(self.spec, path_of(begin)))

    def refused(self, begin):
        """As etcd's gateway does with its auth on, to whom does not know the token."""
        if "token" not in self.spec or not path_of(begin).startswith("/v3/"):
            return None
        given = [line[15:].decode() for line in begin.split(b"\r\n") if line.lower().startswith(b"authorization: ")]
        if given == [self.spec["token"]]:
            return None
        what = "invalid auth token" if given else "user name is empty"
        body = json.dumps({"code": 16, "message": "etcdserver: " + what}).encode()
        return head(401 if given else 400, len(body)) + body


def length_of(begin):
    for line in begin.split(b"\r\n"):
        if line.lower().startswith(b"content-length:"):
            return int(line.split(b":")[1])
    return 0


def path_of(begin):
    return begin.split(b" ")[1].decode()


def page(spec, path):
    pages = spec["pages"]
    found = pages.get(path) or pages.get("*") or [404, "404 page not found"]
    body = found[1].encode()
    return head(found[0], len(body), found[2] if len(found) > 2 else None) + body


def head(status, length, headers=None):
    lines = ["HTTP/1.1 %d X" % status, "Content-Length: %d" % length]
    lines += ["%s: %s" % item for item in (headers or {}).items()]
    return ("\r\n".join(lines) + "\r\n\r\n").encode()


def answer(conn, spec, path):
    kind = spec["kind"]
    if kind == "pages":
        conn.sendall(page(spec, path))
        return True
    if kind == "forgetful":
        if path == "/hang":
            return True
        if path.startswith("/die"):
            spec["socket"].shutdown(socket.SHUT_RDWR)
        if path.startswith(("/lose", "/die")):
            spec["lost"] = spec.get("lost", 0) + 1
            return False
        body = str(spec.get("lost", 0) if path == "/count" else conn.getpeername()[1]).encode()
        conn.sendall(head(200, len(body)) + body)
        return True
    if kind == "cut":
        conn.sendall(head(200, 1000) + b'{"health":')
    elif kind == "large":
        conn.sendall(head(200, 8 << 20) + b"x" * (8 << 20))
    elif kind == "huge":
        conn.sendall(head(200, 1 << 30))
        while True:
            conn.sendall(b" " * 65536)
    elif kind == "drip":
        conn.sendall(head(200, 10000))
        while True:
            conn.sendall(b" ")
            time.sleep(0.05)
    elif kind == "reset":
        conn.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
    elif kind == "silent":
        while conn.recv(4096):
            pass
    elif kind == "noise":
        conn.sendall(b"\x15\x03\x01\x00\x02\x02\x46 not HTTP at all\r\n\r\n")
    return False


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def receive_until(conn, received, wanted):
    while wanted not in received:
        piece = conn.recv(4096)
        if not piece:
            raise ConnectionResetError
        received += piece
    return received


def answer_http2(conn):
    received = receive_until(conn, b"", b"request")
    settings = frame(4, 0, 0) + frame(4, 1, 0)
    status_200, trailers = frame(1, 4, 1, b"\x88"), frame(1, 5, 1, b"\0\x0bgrpc-status\x010")
    conn.sendall(settings + status_200)
    receive_until(conn, received, frame(4, 1, 0))  # the client has read the settings
    conn.sendall(frame(0, 0, 1, b"x" * 10000) * 2 + trailers)
    while conn.recv(4096):
        pass


def tunnel(conn, spec):
    with open(spec["log"], "wb") as log:
        log.write(receive_until(conn, b"", b"\r\n\r\n"))
    with socket.create_connection(tuple(spec["to"])) as server:
        conn.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        while True:
            for source in select.select([conn, server], [], [])[0]:
                data = source.recv(65536)
                if not data:
                    return
                (server if source is conn else conn).sendall(data)


def serve(conn, spec, context):
    raw = conn.dup()  # closing with bytes unread would reset, and a TLS server of Go's does not
    try:
        if context:
            try:
                conn = context.wrap_socket(conn, server_side=True)
            except ssl.SSLError:
                raw.recv(65536, socket.MSG_DONTWAIT)
                raise
        elif "plain" in spec:
            raw.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            raw.recv(65536)
            return
        if spec["kind"] == "proxy":
            tunnel(conn, spec)
            return
        if spec["kind"] == "grpc":
            answer_http2(conn)
            return
        while True:
            path = request(conn)
            if path is None or not answer(conn, spec, path):
                break
    except OSError:
        pass
    finally:
        raw.close()
        conn.close()


def accept(sock, spec, context):
    while True:
        try:
            conn, _ = sock.accept()
        except OSError as error:
            if error.errno == errno.EINVAL:  # see /die
                return
            raise
        threading.Thread(target=serve, args=(conn, spec, context), daemon=True).start()


def fill(sock, kept):
    """Connect until the kernel drops what comes: the queue of a listener that never accepts."""
    for _ in range(3):
        s = socket.socket()
        s.setblocking(False)
        s.connect_ex(sock.getsockname())
        kept.append(s)


def main():
    import resource
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    kept, plain = [], []
    with open(sys.argv[1]) as f:
        specs = json.load(f)
    for spec in specs:
        sock = socket.socket(socket.AF_INET6 if ":" in spec["address"] else socket.AF_INET)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((spec["address"], spec["port"]))
        kept.append(sock)
        spec["socket"] = sock
        if spec["kind"] == "hole":
            sock.listen(0)
            fill(sock, kept)
            continue
        sock.listen(512)
        context = None
        if spec["kind"] in ("pages", "echo", "caller") and "tls" not in spec and "plain" not in spec:
            plain.append((sock, spec))
            continue
        if "tls" in spec:
            tls = spec["tls"]
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            if tls.get("max"):
                context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.load_cert_chain(tls["cert"], tls["key"])
            if tls.get("ca"):
                context.load_verify_locations(tls["ca"])
                context.verify_mode = ssl.CERT_REQUIRED
        threading.Thread(target=accept, args=(sock, spec, context), daemon=True).start()
    asyncio.run(serve_pages(plain))


async def serve_pages(plain):
    loop = asyncio.get_running_loop()
    for sock, spec in plain:
        await loop.create_server(lambda spec=spec: Pages(spec), sock=sock, backlog=512)
    print("ready", flush=True)
    await loop.run_in_executor(None, sys.stdin.read)


main()

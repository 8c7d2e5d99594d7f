#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A zone of Google Cloud DNS for the world specs: clouddns.py ADDRESS PORT

One project "p" with one managed zone "prod" (example.com.), whose changes are taken as the service takes them: all of a
change or nothing, deletions must equal what is there (412), additions must find nothing (409).  It has the metadata of a
machine of the project as well.  Prints "ready" once it listens, and runs until it is killed.
"""
import http.server
import json
import sys
import urllib.parse

ZONE = "/dns/v1/projects/p/managedZones/prod"
sets = {("www.example.com.", "A"): {"name": "www.example.com.", "type": "A", "ttl": 9, "rrdatas": ["127.99.0.9"]}}


def key(one):
    return one["name"].lower(), one["type"]


def same(one, other):
    return other is not None and all(one.get(k) == other.get(k) for k in ("name", "type", "ttl")) \
        and sorted(one["rrdatas"]) == sorted(other["rrdatas"])


def change(said):
    """What a change gets for an answer; the zone is as it was unless that is 200."""
    after = dict(sets)
    for one in said.get("deletions", []):
        if key(one) not in after:
            return 404, "notFound"
        if not same(one, after[key(one)]):
            return 412, "conditionNotMet"
        del after[key(one)]
    for one in said.get("additions", []):
        if key(one) in after:
            return 409, "alreadyExists"
        after[key(one)] = one
    sets.clear()
    sets.update(after)
    return 200, {"kind": "dns#change", "status": "pending"}


def answer(method, path, query, body):
    if path.startswith("/computeMetadata/v1/instance/service-accounts/default/token"):
        return 200, {"access_token": "t"}
    if path == "/computeMetadata/v1/":
        return 200, {"project": {"projectId": "p"}, "instance": {"id": 1, "name": "a", "zone": "projects/7/zones/z-a"}}
    if (method, path) == ("GET", ZONE):
        return 200, {"dnsName": "example.com."}
    if (method, path) == ("GET", ZONE + "/rrsets"):
        name = query.get("name", [None])[0]
        found = [one for one in sets.values() if name in (None, one["name"])]
        return 200, {"kind": "dns#resourceRecordSetsListResponse", "rrsets": found}
    if (method, path) == ("POST", ZONE + "/changes"):
        return change(json.loads(body))
    return 404, "there is no such zone"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        at = urllib.parse.urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, said = answer(self.command, at.path, urllib.parse.parse_qs(at.query), body)
        text = json.dumps({"error": {"code": status, "message": said}} if isinstance(said, str) else said).encode()
        self.send_response(status)
        self.send_header("Metadata-Flavor", "Google")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_GET

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    server = http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler)
    print("ready", flush=True)
    server.serve_forever()

#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""OpenStack's own identity service for the world specs: identity.py DIRECTORY ADDRESS PORT

Makes a new one below DIRECTORY, with the user admin, whose password is p4ss, in the project etcd, and a region R.  Prints
"ready" once it listens, and runs until it is killed.  Run it with the Python of tools/python/install keystone.
"""
import os
import subprocess
import sys

CONFIG = """
[DEFAULT]
log_file = {0}/keystone.log
[database]
connection = sqlite:///{0}/keystone.db
[fernet_tokens]
key_repository = {0}/keys
[fernet_receipts]
key_repository = {0}/keys
[credential]
key_repository = {0}/keys
"""


def main(directory, address, port):
    path = directory + "/keystone.conf"
    os.makedirs(directory + "/keys", mode=0o700)
    with open(path, "w") as file:
        file.write(CONFIG.format(directory))
    manage = [sys.executable, os.path.dirname(sys.executable) + "/keystone-manage", "--config-file", path]
    who = ["--keystone-user", str(os.getuid()), "--keystone-group", str(os.getgid())]
    subprocess.run(manage + ["db_sync"], check=True)
    subprocess.run(manage + ["fernet_setup"] + who, check=True)
    subprocess.run(manage + ["bootstrap", "--bootstrap-password", "p4ss", "--bootstrap-project-name", "etcd",
                             "--bootstrap-region-id", "R", "--bootstrap-public-url",
                             "http://%s:%s/v3" % (address, port)], check=True)
    os.environ["OS_KEYSTONE_CONFIG_FILES"] = path
    sys.argv = sys.argv[:1]
    from wsgiref.simple_server import make_server
    from keystone.server.wsgi import initialize_public_application
    server = make_server(address, int(port), initialize_public_application())
    print("ready", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])

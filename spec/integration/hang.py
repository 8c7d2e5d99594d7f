#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""A command and its children for whom a directory hangs, as one of a server that is gone.

    unshare -m hang.py DIRECTORY COMMAND...

The directory is a file system in user space that nobody serves.
"""

import ctypes
import os
import sys

server = os.open("/dev/fuse", os.O_RDWR)
os.set_inheritable(server, True)
options = b"fd=%d,rootmode=40000,user_id=0,group_id=0" % server
if ctypes.CDLL(None).mount(b"hangs", os.fsencode(sys.argv[1]), b"fuse", 0, options):
    sys.exit("no rights to mount a file system")
os.execvp(sys.argv[2], sys.argv[2:])

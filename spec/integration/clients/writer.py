"""writer.py HOST,HOST - inserts numbered rows on whichever host is the primary, until it is killed.

Prints the number of each committed row on stdout, and each error on stderr.
"""
# SPDX-License-Identifier: MIT
import itertools
import sys
import time

import psycopg2

PAUSE = 0.05  # seconds between rows

connection = None
for number in itertools.count(1):
    try:
        if not connection:
            connection = psycopg2.connect(host=sys.argv[1], user="postgres", target_session_attrs="read-write")
            connection.autocommit = True
        connection.cursor().execute("INSERT INTO written VALUES (%s)", (number,))
        print(number, flush=True)
    except psycopg2.Error as error:
        print(*str(error).split(), file=sys.stderr, flush=True)
        connection = None
    time.sleep(PAUSE)

# SPDX-License-Identifier: MIT
"""second_reader.py DIRECTORY... - what botocore, on which the AWS CLI is built, makes of the files `config` and
`credentials` in each directory: one JSON object a line, {"region", "access", "secret", "token"}."""
import json
import os
import sys

import botocore.session

for directory in sys.argv[1:]:
    os.environ["AWS_CONFIG_FILE"] = directory + "/config"
    os.environ["AWS_SHARED_CREDENTIALS_FILE"] = directory + "/credentials"
    session = botocore.session.Session()
    found = {"region": session.get_config_variable("region")}
    keys = session.get_credentials()
    if keys:
        found.update(access=keys.access_key, secret=keys.secret_key, token=keys.token)
    print(json.dumps({key: value for key, value in found.items() if value}))

"""Prints how openstacksdk logs in to the cloud `prod` of each directory given, as a JSON list. Nothing is sent.

usage: openstacksdk.py LOGIN_RESPONSE DIRECTORY...
"""
# SPDX-License-Identifier: MIT
import glob
import json
import sys

import openstack.config
import requests


def login(directory):
    seen = {}

    def request(_session, method, url, **options):
        response = requests.Response()
        version = {"id": "v3.14", "status": "stable", "links": [{"rel": "self", "href": url}]}
        response.status_code, response._content = 200, json.dumps({"version": version}).encode()
        if method == "POST":
            seen.update(url=url, body=json.loads(options["data"]), verify=options["verify"])
            seen["cert"] = options.get("cert") or False
            response.status_code, response._content = 201, sys.argv[1].encode()
            response.headers["X-Subject-Token"] = "issued"
        return response

    requests.Session.request = request
    cloud = openstack.config.OpenStackConfig(
        config_files=glob.glob(directory + "/clouds.*"),
        secure_files=glob.glob(directory + "/secure.*") or [directory + "/none"],
        vendor_files=[directory + "/clouds-public.yaml"],
        load_envvars=False,
    ).get_one("prod")
    cloud.get_session().get_token()
    seen["compute"] = cloud.get_session_endpoint("compute")
    return seen


json.dump([login(directory) for directory in sys.argv[2:]], sys.stdout)

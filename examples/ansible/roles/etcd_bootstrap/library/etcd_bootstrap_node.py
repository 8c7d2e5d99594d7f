#!/usr/bin/python
# SPDX-License-Identifier: MIT
"""Reads what the role must know about a host before it changes anything there."""

from __future__ import annotations

import os
import re
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

from ansible.module_utils.basic import AnsibleModule

POLICY = "/etc/etcd-bootstrap.lua"
CHECKSUMS = "/var/lib/etcd-bootstrap/verified.sha256"
DROP_IN = "/etc/systemd/system/etcd-bootstrap.service.d/00-ansible-data-dir.conf"
PKI = Path("/etc/etcd/pki")
DIRECTORIES = {"ETCD_DATA_DIR": "data directory", "ETCD_WAL_DIR": "WAL directory"}
URLS = {"ETCD_ADVERTISE_CLIENT_URLS": "client", "ETCD_INITIAL_ADVERTISE_PEER_URLS": "peer"}


def read(path: str | Path) -> str:
    """Returns the text of a file, or nothing if it is missing or its process has exited."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace")
    except (FileNotFoundError, ProcessLookupError):
        return ""


def certificates(path: str | Path | None) -> str:
    """Returns only the certificates of a PEM file, which may also hold a key."""
    pattern = r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----"
    return "\n".join(re.findall(pattern, read(path))) if path else ""


def variables(entries: list[str]) -> dict[str, str]:
    return dict(entry.split("=", 1) for entry in entries if "=" in entry)


def environment(pid: str) -> dict[str, str]:
    return variables(read(f"/proc/{pid}/environ").split("\0"))


def running_settings(service: str) -> dict[str, str]:
    """Returns the environment of the etcd that the process with this ID runs, or nothing."""
    for process in Path("/proc").glob("[0-9]*") if service != "0" else []:
        if f"\nPPid:\t{service}\n" in read(process / "status"):
            settings = environment(process.name)
            if URLS.keys() <= settings.keys():
                return settings
    return {}


def rendered_settings(module: AnsibleModule, policy: str) -> dict[str, str]:
    """Returns the environment that a policy gives etcd, or nothing if the installed binary cannot tell."""
    program = module.get_bin_path("etcd-bootstrap")
    if not program or not policy:
        return {}
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".lua") as file:
        file.write(policy)
        file.flush()
        argv = [program, "render", file.name, "--path", os.path.dirname(POLICY), "--output", "-=docker"]
        return variables(module.run_command(argv, cwd="/")[1].splitlines())


def directory(settings: dict[str, str], name: str) -> str:
    path = settings.get(name) or os.path.join(settings["ETCD_DATA_DIR"], "member/wal")
    return os.path.realpath(os.path.join("/", path))


def has_data(settings: dict[str, str]) -> bool:
    database = Path(directory(settings, "ETCD_DATA_DIR"), "member/snap/db")
    return database.exists() or any(Path(directory(settings, "ETCD_WAL_DIR")).glob("*.wal"))


def may_have_data(settings: dict[str, str]) -> bool:
    """A directory that the role's drop-in names may be on a volume that is not mounted."""
    return has_data(settings) or f"RequiresMountsFor={settings['ETCD_DATA_DIR']} " in read(DROP_IN)


def endpoint(urls: str) -> str:
    url = urlsplit(urls.split(",")[0])
    return f"{url.scheme} on port {url.port}"


def changes(old: dict[str, str], new: dict[str, str], running: bool, managed: bool) -> list[str]:
    """Describes each difference that the role refuses.

    A stopped node has only its data to lose. A restart can move a peer URL, but only the role's own node is meant to.
    With another client URL, the gate before the restart could not reach etcd.
    """
    found = []
    for name, label in DIRECTORIES.items() if old.get("ETCD_DATA_DIR") and new.get("ETCD_DATA_DIR") else []:
        before, after = directory(old, name), directory(new, name)
        if before != after and (running or (may_have_data(old) and not has_data(new))):
            found.append(f"the {label} from {before} to {after}")
            break
    for name, label in URLS.items() if running else []:
        differs = name in old and name in new and endpoint(old[name]) != endpoint(new[name])
        if differs and not (managed and label == "peer"):
            found.append(f"the {label} URL from {endpoint(old[name])} to {endpoint(new[name])}")
    return found


def main() -> None:
    """Returns the certificates as PEM. `ca_pending` means that the CA file has changed since the last restart."""
    module = AnsibleModule({"policy": {"type": "str", "no_log": True}}, supports_check_mode=True)
    running = module.run_command(["systemctl", "is-active", "--quiet", "etcd-bootstrap"])[0] == 0
    service = module.run_command(["systemctl", "show", "--property=MainPID", "--value", "etcd-bootstrap"])[1].strip()
    settings = running_settings(service)
    has_tls = all((PKI / name).exists() for name in ("ca.crt", "node.crt", "node.key"))
    record = read(CHECKSUMS)
    planned = rendered_settings(module, module.params["policy"])
    if planned and settings:  # etcd inherits what the unit sets
        planned.setdefault("ETCD_WAL_DIR", environment(service).get("ETCD_WAL_DIR", ""))
    present = settings or (rendered_settings(module, read(POLICY)) if planned else {})
    module.exit_json(
        running=running,
        has_tls=has_tls,
        ca=certificates(PKI / "ca.crt" if has_tls else settings.get("ETCD_PEER_TRUSTED_CA_FILE")),
        cert=certificates(PKI / "node.crt" if has_tls else settings.get("ETCD_PEER_CERT_FILE")),
        server_cert=certificates(settings.get("ETCD_CERT_FILE")),
        ca_pending=bool(has_tls and record) and module.sha256(str(PKI / "ca.crt")) not in record,
        changes=changes(present, planned, running, os.path.exists(CHECKSUMS)),
    )


if __name__ == "__main__":
    main()

"""Prints what Pillarbox has on this host as JSON, without secrets. Changes nothing.

The arguments are the data and credential directories to describe.
"""

import glob
import json
import os
import pwd
import re
import shutil
import subprocess
import sys

PROGRAM = "/usr/bin/pillarbox"
TIMER = "pillarbox-backup.timer"
UNIT = re.compile(r"pillarbox-(?:mon|mount|s3|ship|osd@[\w-]+)(?=\.service)|" + re.escape(TIMER))


def output(*argv):
    return subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False).stdout


def read(path):
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except (FileNotFoundError, NotADirectoryError, ProcessLookupError):
        return ""


def installed_version():
    status, _, version = output("dpkg-query", "-W", "-f", "${db:Status-Status} ${Version}", "pillarbox").partition(" ")
    return version if status == "installed" else None


def units_on_installed_program():
    """Returns the units with a process whose program has not been replaced since it started."""
    found = set()
    for process in glob.glob("/proc/[0-9]*"):
        try:
            if os.readlink(process + "/exe") == PROGRAM:
                found.update(UNIT.findall(read(process + "/cgroup")))
        except OSError:  # a kernel thread, or the process has exited
            pass
    return found


def units():
    """Describes the units that are enabled or running."""
    enabled = set(UNIT.findall(" ".join(glob.glob("/etc/systemd/system/*.wants/pillarbox-*"))))
    states = {}
    for line in output("systemctl", "list-units", "--plain", "--full", "--no-legend", "pillarbox-*.service", TIMER).splitlines():
        name, _, state = line.split()[:3]
        if UNIT.match(name) and state in ("active", "reloading", "activating"):
            states[UNIT.match(name).group()] = state
    current = units_on_installed_program() | {TIMER}  # each backup starts the installed program
    return {
        unit: {
            "enabled": unit in enabled,
            "running": unit in states,
            "ready": states.get(unit) in ("active", "reloading"),
            "token_left": os.path.exists(f"/run/pillarbox-deploy/{unit}.token"),
            "stale": unit not in current or os.path.exists(f"/run/pillarbox-deploy/{unit}.stale"),
        }
        for unit in enabled | set(states)
    }


def owner(uid):
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def directory(path):
    if not os.path.isdir(path):
        return {"exists": False, "entries": [], "member": None, "key_ids": []}
    member, conf = None, os.path.join(path, "cluster.json")
    if os.path.exists(conf):
        try:
            fields = json.loads(read(conf))
            member = {"fsid": fields["fsid"], "name": fields["name"], "addr": fields.get("addr"), "osd": fields.get("osd")}
        except (ValueError, KeyError, TypeError):
            sys.exit(f"{conf} is damaged")
    return {
        "exists": True,
        "mounted": os.path.ismount(os.path.realpath(path)),
        "device": os.stat(path).st_dev,
        "owner": owner(os.stat(conf if member else path).st_uid),
        "entries": sorted(set(os.listdir(path)) - {"lost+found"})[:20],
        "member": member,
        "key_ids": re.findall(r"(?m)^\s*([0-9a-f]{16})\s", read(os.path.join(path, "mail.keys"))),
    }


def main():
    if not shutil.which("dpkg-query") or not os.path.isdir("/run/systemd/system"):
        sys.exit("this host needs Debian or Ubuntu, and systemd")
    state = {
        "version": installed_version(),
        "settings": read("/etc/pillarbox/pillarbox.toml"),
        "units": units(),
        "directories": {path: directory(path) for path in sys.argv[1:]},
    }
    json.dump(state, sys.stdout)


main()

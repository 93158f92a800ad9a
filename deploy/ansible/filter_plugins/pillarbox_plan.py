"""The filter pillarbox_plan compares the checked inventory with the state of the hosts.

It refuses what could lose data or split the cluster, and lists the work for site.yml.
"""

import itertools
import json
import re

HEADER = "# Managed by Ansible. Change the inventory instead of this file.\n"
ADMIN_DIR, MON_DIR, STORE_DIR = "/etc/pillarbox", "/var/lib/pillarbox/mon", "/var/lib/pillarbox/store"
FIRST_OSD_PORT = 7110

# The kinds of daemons in each phase, in the order of an upgrade.
PHASES = {"mon": ["mon"], "osd": ["osd"], "witness": ["witness"], "service": ["s3", "ship", "backup"], "mount": ["mount"]}

# Files that a daemon creates before it has joined.
BEFORE_JOIN = {"lock", "pid", "ca.crt", "tls.crt", "tls.key"}

# Settings that the cluster map takes over when an OSD joins.
JOIN_SETTINGS = ("class", "host", "rack", "weight")

STOPPED = {"enabled": False, "running": False, "ready": False, "token_left": False, "stale": False}


def toml(value):
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def parse_tables(text):
    """Returns the values of a settings file as text, by table and key."""
    tables, table = {}, {}
    for line in text.split("\n"):
        if re.fullmatch(r"\[.*\]", line.strip()):
            table = tables.setdefault(line.strip()[1:-1], {})
        elif line.strip() and not line.strip().startswith("#"):
            key, _, value = line.partition("=")
            table[key.strip()] = value.strip()
    return tables


class Daemon:
    """A daemon of the inventory, with its state on the host."""

    def __init__(self, host, spec, state, tables):
        self.host, self.spec, self.kind, self.unit = host, spec, spec["kind"], spec["unit"]
        self.settings = dict(spec["settings"])
        self.directory = state["directories"][spec["dir"]]
        self.member = self.directory["member"]
        self.service = state["units"].get(self.unit, STOPPED)
        self.old_table = tables.get(spec["table"], {})
        self.old_defaults = tables.get("osd", {}) if self.kind in ("osd", "witness") else {}

    def table(self):
        return {key: toml(value) for key, value in sorted(self.settings.items())}

    def changed_keys(self):
        old, new = {**self.old_defaults, **self.old_table}, self.table()
        return sorted(key for key in {*old, *new} if old.get(key) != new.get(key))

    def step(self, **more):
        """Describes the daemon for the tasks."""
        fields = {key: self.spec.get(key) for key in ("kind", "unit", "dir", "owner", "name", "addr")}
        return {**fields, "host": self.host, "token": [] if self.member else self.spec["token"], **more}


class Host:
    def __init__(self, name, spec, state):
        self.name, self.spec, self.state = name, spec, state
        self.version, self.directories = state["version"], state["directories"]
        tables = parse_tables(state["settings"])
        self.daemons = [Daemon(name, daemon, state, tables) for daemon in spec["daemons"]]
        self.assign_ports()

    def of_kind(self, *kinds):
        return [daemon for daemon in self.daemons if daemon.kind in kinds]

    def assign_ports(self):
        """An OSD keeps its port, so that adding or removing a disk restarts no other OSD."""
        ports = {}
        for osd in self.of_kind("osd", "witness"):
            port = ((osd.member or {}).get("addr") or "").rpartition(":")[2]
            if port.isdigit() and int(port) not in ports.values():
                ports[osd.unit] = int(port)
        free = (port for port in itertools.count(FIRST_OSD_PORT) if port not in ports.values())
        for osd in self.of_kind("osd", "witness"):
            osd.settings["addr"] = f"{self.spec['address']}:{ports.get(osd.unit) or next(free)}"

    def settings_text(self):
        text = HEADER
        for daemon in self.daemons:
            text += f"\n[{daemon.spec['table']}]\n" + "".join(f"{key} = {value}\n" for key, value in daemon.table().items())
        return text

    def new_directories(self):
        """Lists the directories of the daemons that are about to start, and new cache directories."""
        for daemon in self.daemons:
            owner, path = daemon.spec["owner"], daemon.spec["dir"]
            if daemon.directory.get("owner") != owner:  # after a reinstallation, a disk may have another user ID
                yield {"path": path, "owner": owner, "recurse": bool(daemon.directory["entries"])}
            if daemon.kind == "mount" and not daemon.service["running"]:
                yield {"path": daemon.settings["mountpoint"]}
            if "db-dir" in daemon.changed_keys() and daemon.settings.get("db-dir"):
                yield {"path": daemon.settings["db-dir"], "owner": owner}
            if "cache-dir" in daemon.changed_keys() and daemon.settings.get("cache-dir"):
                yield {"path": daemon.settings["cache-dir"]}


def check_units(host):
    wanted = {daemon.unit for daemon in host.daemons}
    for unit in sorted(set(host.state["units"]) - wanted):
        yield f"{unit} is enabled or running, but not in the inventory; add it, or run 'systemctl disable --now {unit}'"
    if not host.state["settings"].startswith(HEADER) and host.state["settings"] and host.state["units"]:
        yield "the playbook would replace settings that it did not write; copy them to the inventory, then rename /etc/pillarbox/pillarbox.toml"
    for mount in host.of_kind("mount"):
        if host.directories[STORE_DIR]["entries"] and not mount.member:
            yield f"{STORE_DIR} holds a single-node store, whose mail the cluster's mount would hide; convert or move it first"
        if mount.service["running"] and mount.old_table and "mountpoint" in mount.changed_keys():
            yield "the mount point cannot change while it is mounted; stop the mail servers and pillarbox-mount first"


def check_monitor(host):
    admin = host.directories[ADMIN_DIR]["member"]
    for mon in host.of_kind("mon"):
        entries = set(mon.directory["entries"])
        if mon.member and mon.member["addr"] != mon.spec["addr"]:
            yield f"{mon.member['name']} has the address {mon.member['addr']}, which cannot change to {mon.spec['addr']}; correct pillarbox_address"
        if not mon.member and entries - BEFORE_JOIN and "init" not in entries:
            yield f"{MON_DIR} holds files but no cluster.json; restore the directory or empty it"
        if admin and admin["name"].startswith("client."):
            yield f"{ADMIN_DIR} holds the credentials of {admin['name']}, but a monitor's host keeps admin credentials there"


def check_disks(host):
    devices = {}
    for osd in host.of_kind("osd"):
        path, disk = osd.spec["dir"], osd.directory
        foreign = sorted(set(disk["entries"]) - BEFORE_JOIN)
        if not disk["exists"]:
            yield f"disk {path} is not a directory; mount the disk there"
        elif host.spec["require_mounted_disks"] and not disk["mounted"]:
            yield f"disk {path} is not a mount point; mount the disk there"
        elif host.spec["require_mounted_disks"] and devices.setdefault(disk["device"], path) != path:
            yield f"disks {devices[disk['device']]} and {path} are the same file system"
        elif not osd.member and foreign:
            yield f"disk {path} is neither empty nor an OSD: it holds {foreign[0]!r}"
        elif osd.member and osd.member["osd"] is None:
            yield f"disk {path} belongs to {osd.member['name']}, which is not an OSD"
        elif osd.service["running"] and osd.old_table and "data" in osd.changed_keys():
            yield f"{osd.unit} is running on another disk than {path}; stop it first"


def check_keys(host, key_ids, forget):
    """Replacing a key file must not lose a master key."""
    for client in host.of_kind("mount", "s3", "ship", "backup"):
        for key in client.directory["key_ids"]:
            if key not in key_ids and key not in forget:
                yield f"pillarbox_key_file lacks master key {key} of {client.spec['dir']}/mail.keys; use the newer file, or list the key in pillarbox_forget_keys"


def check_cluster(spec, hosts, upgrade):
    """A cluster is created only if every host was inspected and none has a trace of one."""
    clusters = {}
    for host in hosts:
        for path, directory in host.directories.items():
            if directory["member"]:
                clusters.setdefault(directory["member"]["fsid"], []).append(f"{host.name}:{path}")
    skipped = sorted(set(spec["hosts"]) - {host.name for host in hosts})
    if len(clusters) > 1:
        yield "the hosts belong to different clusters: " + "; ".join(f"{', '.join(places)} to {fsid}" for fsid, places in clusters.items())
    elif any(mon.member for host in hosts for mon in host.of_kind("mon")):
        return
    elif skipped:
        yield f"--limit must include a host whose monitor has joined, or all hosts to create a cluster; it excludes {', '.join(skipped)}"
    elif clusters:
        (fsid, places), = clusters.items()
        yield f"{places[0]} belongs to cluster {fsid}, but no host in pillarbox_mons has a monitor's data; correct the inventory or restore a monitor"
    elif upgrade:
        yield "there is no cluster to upgrade; run site.yml"
    elif len({osd.settings["host"] for host in hosts for osd in host.of_kind("osd", "witness")}) + spec["manual_failover"] < 3:
        yield "a new cluster needs three hosts in pillarbox_osds, or two with a host in pillarbox_witnesses or pillarbox_manual_failover"
    elif any(host.of_kind("witness") for host in hosts) and len([host for host in hosts if host.of_kind("osd")]) > 2:
        yield "a witness is for two servers; remove the host from pillarbox_witnesses"


def wanted_version(spec, hosts):
    """Without a version in the inventory, new hosts get that of the others."""
    return spec["version"] or next((host.version for host in hosts if host.version), None)


def check_versions(spec, hosts, upgrade):
    version = wanted_version(spec, hosts)
    others = [f"{host.name} has {host.version}" for host in hosts if host.version not in (None, version)]
    if upgrade and not spec["version"]:
        yield "upgrade.yml needs pillarbox_package_file or pillarbox_version"
    elif others and not upgrade:
        yield f"site.yml does not replace the package: the version should be {version}, but {', '.join(others)}; correct the inventory or run upgrade.yml"


def check(spec, hosts, key_ids, upgrade):
    yield from check_cluster(spec, hosts, upgrade)
    yield from check_versions(spec, hosts, upgrade)
    if spec["key_file"] and not key_ids:
        yield f"pillarbox_key_file: {spec['key_file']} holds no master key; create it with 'pillarbox key create'"
    for host in hosts:
        for error in itertools.chain(check_units(host), check_monitor(host), check_disks(host), check_keys(host, key_ids, spec["forget_keys"])):
            yield f"{host.name}: {error}"


class Planner:
    def __init__(self, spec, hosts):
        self.spec, self.hosts = spec, hosts
        self.version = wanted_version(spec, hosts)
        self.outdated = {host.name for host in hosts if host.version not in (None, self.version)}
        self.upgraded = set()
        self.plan = {
            "errors": [], "summary": [], "notes": [], "version": self.version, "hosts": {},
            "init": [], "new_monitors": [], "running": {}, "changes_clients": False,
        }

    def make(self):
        for host in self.hosts:
            self.configure(host)
        self.choose_admin()
        for phase, kinds in PHASES.items():
            daemons = [daemon for kind in kinds for host in self.hosts for daemon in host.of_kind(kind)]
            for daemon in daemons:
                self.start(phase, daemon)
            self.plan["running"][phase] = [self.restart(daemon) for daemon in daemons if daemon.service["running"] and daemon.member]
        gateways = [step for step in self.plan["running"]["service"] if step["kind"] == "s3"]
        for step in gateways[1:]:
            step["pause"] = self.spec["gateway_pause"]
        return self.plan

    def say(self, host, text):
        self.plan["summary"].append(f"{host}: {text}")

    def configure(self, host):
        text = host.settings_text()
        work = self.plan["hosts"][host.name] = {
            "install": host.version is None,
            "directories": list(host.new_directories()),
            "secrets": [secret for daemon in host.daemons for secret in daemon.spec["secrets"]],
            "settings": text if text != host.state["settings"] else None,
            "changed_units": [daemon.unit for daemon in host.daemons if daemon.changed_keys()],
            "create_admin": False,
            "start": {phase: [] for phase in PHASES},
        }
        if work["install"]:
            self.say(host.name, "install the package")
        if work["settings"]:
            self.say(host.name, "write the settings")
        for osd in host.of_kind("osd"):
            keys = [key for key in osd.changed_keys() if key in JOIN_SETTINGS]
            if keys and osd.member and osd.old_table:
                self.plan["notes"].append(f"{osd.member['name']} has already joined; change its {' and '.join(keys)} with 'pillarbox osd crush'")
        for mount in host.of_kind("mount"):
            if mount.service["running"] and "options" in mount.changed_keys():
                self.plan["notes"].append(f"{host.name}: timeout and the kernel's mount options, such as ro, apply only after a restart of {mount.unit}")

    def choose_admin(self):
        """Chooses the host that runs admin commands. In a new cluster, it gets the first monitor."""
        monitors = [(host, mon) for host in self.hosts for mon in host.of_kind("mon")]
        host, mon = max(monitors, key=lambda pair: (bool(pair[1].member), pair[1].service["ready"], "init" in pair[1].directory["entries"]))
        self.plan["admin"] = host.name
        if not mon.member:
            depth = self.spec["volume_depth"]
            self.plan["init"] = ["--name", host.name, "--addr", mon.spec["addr"]] + ([] if depth is None else ["--volume-depth", str(depth)])
            mon.member = {"name": mon.spec["name"]}
            self.say(host.name, "create the cluster")
        for host, mon in monitors:
            self.plan["hosts"][host.name]["create_admin"] = bool(mon.member) and not host.directories[ADMIN_DIR]["member"]

    def upgrade(self, host):
        """Reports whether this is the host's first step, which installs the new package."""
        if host not in self.outdated - self.upgraded:
            return False
        self.upgraded.add(host)
        self.say(host, f"upgrade the package to {self.version}")
        return True

    def start(self, phase, daemon):
        if daemon.member and daemon.service["ready"] and daemon.service["enabled"] and not daemon.service["token_left"]:
            return
        step = daemon.step(install=self.upgrade(daemon.host))
        if daemon.kind == "mon" and not daemon.member:
            self.plan["new_monitors"].append(step)
        else:
            self.plan["hosts"][daemon.host]["start"][phase].append(step)
        self.plan["changes_clients"] |= phase in ("service", "mount")
        self.say(daemon.host, f"{'start' if daemon.member else 'join'} {daemon.unit}")

    def restart(self, daemon):
        stale = daemon.service["stale"] or bool(daemon.changed_keys()) or daemon.host in self.outdated
        action = "reload" if daemon.kind == "mount" else "restart"
        step = daemon.step(stale=stale, action=action, install=self.upgrade(daemon.host), member=daemon.member["name"], pause=0)
        if stale:
            self.plan["changes_clients"] |= daemon.kind not in ("mon", "osd", "witness")
            self.say(daemon.host, f"{action} {daemon.unit}")
        return step


def pillarbox_plan(spec, states, key_ids, upgrade):
    """Returns the plan, or only "errors". states has the output of host_state.py for each host in the play."""
    hosts = [Host(name, host, states[name]) for name, host in spec["hosts"].items() if name in states]
    errors = list(check(spec, hosts, key_ids, upgrade))
    return {"errors": errors} if errors else Planner(spec, hosts).make()


class FilterModule:
    def filters(self):
        return {"pillarbox_plan": pillarbox_plan}

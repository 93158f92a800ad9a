package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/mountpoint"
)

// postfixSettings holds main.cf, and the overrides of master.cf as SERVICE/TYPE/NAME. It is nil without Postfix.
type postfixSettings map[string]string

func readPostfix(ctx context.Context) (postfixSettings, error) {
	if findProgram("postconf") == "" {
		return nil, nil
	}
	main, err := output(ctx, "postconf", "-x")
	if err != nil {
		return nil, err
	}
	master, err := output(ctx, "postconf", "-Px")
	return assignments(main + master), err
}

// virtualBase returns the directory below which virtual(8) delivers, or "" if it is unused.
func (p postfixSettings) virtualBase() string {
	if transport, _, _ := strings.Cut(p["virtual_transport"], ":"); transport != "virtual" && p["transport_maps"] == "" {
		return ""
	}
	return p["virtual_mailbox_base"]
}

// agents returns the delivery agents that may write to a mount.
func (p postfixSettings) agents(m *mount) (agents []string) {
	if base := p.virtualBase(); base != "" && (m.holds(base) || mountpoint.Within(m.point, resolve(base))) {
		agents = append(agents, "virtual")
	}
	if m.holds(p["mail_spool_directory"]) || p["home_mailbox"] != "" && p["mailbox_transport"]+p["mailbox_command"] == "" {
		agents = append(agents, "local")
	}
	return agents
}

// postfixTables splits a list at the commas and spaces outside braces.
func postfixTables(list string) (tables []string) {
	depth, start := 0, 0
	for i, c := range list + " " {
		switch {
		case c == '{':
			depth++
		case c == '}':
			depth--
		case depth == 0 && strings.ContainsRune(", \t", c):
			if i > start {
				tables = append(tables, list[start:i])
			}
			start = i + 1
		}
	}
	return tables
}

func (h *Host) postfixUse(ctx context.Context, m *mount) (*mailServer, error) {
	p, err := h.postfix()
	if p == nil || err != nil {
		return nil, err
	}
	agents := p.agents(m)
	transport, _, _ := strings.Cut(p["virtual_transport"], ":")
	if pipes := p["mailbox_command"] != "" || !slices.Contains([]string{"virtual", "lmtp", "smtp", "relay", "error"}, transport); len(agents) == 0 && !pipes {
		return nil, nil
	}
	server := &mailServer{Name: "Postfix", units: []string{"postfix@-", "postfix"}}
	if u, err := readUnit(ctx, "postfix.service"); err == nil && u["Type"] != "oneshot" { // Debian 12 has a placeholder
		server.units = server.units[1:]
	}
	if !slices.Contains(agents, "virtual") {
		return server, nil
	}
	if uid, ok := strings.CutPrefix(p["virtual_uid_maps"], "static:"); ok {
		server.Users = []string{uid}
	}
	for _, table := range postfixTables(p["virtual_mailbox_maps"]) {
		if kind, _, _ := strings.Cut(table, ":"); !slices.Contains([]string{"texthash", "hash", "btree", "lmdb", "inline"}, kind) {
			continue // it cannot be listed, so only the existing accounts show the layout
		}
		out, err := output(ctx, "postmap", "-s", table)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(out) {
			if f := strings.Fields(line); len(f) == 2 && strings.HasSuffix(f[1], "/") && len(server.Homes) < sampleSize {
				server.Homes = append(server.Homes, filepath.Join(p.virtualBase(), homeOf(f[0], f[1])))
			}
		}
	}
	return server, nil
}

// homeOf cuts the path of a mailbox after the directory that is named after its address, if there is one.
func homeOf(address, mailbox string) string {
	user, _, _ := strings.Cut(address, "@")
	for dir := filepath.Clean("/" + mailbox); dir != "/"; dir = filepath.Dir(dir) {
		if name := filepath.Base(dir); name == user || name == address {
			return dir
		}
	}
	return mailbox
}

func (h *Host) checkPostfix(ctx context.Context, r *Result) {
	if len(h.mounts) == 0 {
		return
	}
	p, err := h.postfix()
	if r.failed(err) || p == nil {
		return
	}
	if others := p["multi_instance_directories"]; others != "" {
		r.unknown("the instances in %s were not examined; run doctor with MAIL_CONFIG set to each", others)
	}
	var agents []string
	for _, m := range h.mounts {
		agents = append(agents, p.agents(m)...)
	}
	if base := p.virtualBase(); base != "" && p["virtual_transport"] == "virtual" && !slices.Contains(agents, "virtual") {
		r.add(Finding{
			Problem: "Postfix delivers to " + base + ", which is outside the store.", Advice: importFirst,
			Fix: shell("postconf -e %s", "virtual_mailbox_base = "+h.mounts[0].point) + reloadPostfix,
		})
	}
	for _, agent := range agents {
		r.examined("the outage filter of %s(8)", agent)
		for _, name := range slices.Sorted(maps.Keys(p)) {
			if filepath.Base(name) != agent+"_delivery_status_filter" {
				continue
			}
			if ok, err := defersOutages(ctx, p[name]); !r.failed(err) && !ok {
				r.fix(p.filterFix(name)+reloadPostfix, "Postfix bounces mail while the mount is dead or absent, because %s does not defer it.", name)
			}
		}
	}
}

const (
	importFirst   = "First move any mail that is there into the store (docs/import.md)."
	reloadPostfix = " && systemctl try-reload-or-restart postfix"
	outageRule    = `/^5(\.[23]\.0 maildir delivery failed.*)/ 4$1`
)

// defersOutages has Postfix apply a filter to the errors of an absent mount.
func defersOutages(ctx context.Context, filter string) (bool, error) {
	for _, code := range []string{".2.0", ".3.0"} {
		var result string
		for _, table := range postfixTables(filter) {
			out, err := output(ctx, "postmap", "-q", "5"+code+" maildir delivery failed: create maildir file: Transport endpoint is not connected", table)
			if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 && !bytes.Contains(exit.Stderr, []byte("fatal:")) {
				continue // no match
			} else if err != nil {
				return false, err
			}
			result = out
			break
		}
		if !strings.HasPrefix(result, "4.") || len(strings.Fields(result)) < 2 { // Postfix ignores a result without a code and a text
			return false, nil
		}
	}
	return true, nil
}

// filterFix puts the rule before any existing tables.
func (p postfixSettings) filterFix(name string) (command string) {
	if strings.Contains(name, "/") {
		return shell("postconf -PX %s", name)
	}
	table := "regexp:{ {" + outageRule + "} }"
	var major, minor int
	if _, err := fmt.Sscanf(p["mail_version"], "%d.%d", &major, &minor); err != nil || 100*major+minor < 307 { // no inline tables
		file := filepath.Join(p["config_directory"], "pillarbox-outage")
		command, table = printLines(outageRule)+shell(" >%s && ", file), "regexp:"+file
	}
	return command + shell("postconf -e %s", name+" = "+strings.ReplaceAll(strings.TrimSpace(table+" "+p[name]), "$", "$$"))
}

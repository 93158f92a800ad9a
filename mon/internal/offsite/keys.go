package offsite

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// KeyHolders returns the clients that may need the key file, including those of a standby.
func (m *Service) KeyHolders(ctx context.Context, none monapi.None) ([]monapi.ClientInfo, error) {
	clients, err := m.Access.ClientList(ctx, none)
	if err != nil {
		return nil, err
	}
	remote, err := m.standbyKeyHolders(ctx)
	return append(keyUsers(clients), remote...), err
}

// keyUsers omits the clients that do not report their keys because they serve no mail.
func keyUsers(clients []monapi.ClientInfo) []monapi.ClientInfo {
	return slices.DeleteFunc(clients, func(c monapi.ClientInfo) bool {
		servesMail := c.Kind == monapi.MountClient || c.Kind == monapi.GatewayClient
		return c.Revoked || c.Keys == nil && !servesMail
	})
}

// noteKeys raises the checks for the master keys of a cluster.
func (m *Service) noteKeys(ctx context.Context, st *monapi.Status) error {
	clients, _, err := m.Access.ReadClients(ctx, clientv3.WithSerializable())
	if err != nil {
		return err
	}
	clients = keyUsers(clients)
	var remote []monapi.ClientInfo
	if left, _ := mostPlaintext(clients, m.Now()); left.Keyless > 0 || postponing(clients) != nil {
		remote, _ = m.standbyKeyHolders(ctx) // they only add details
	}
	m.NotePlaintext(st, slices.Concat(clients, remote)...)
	clients = slices.DeleteFunc(clients, func(c monapi.ClientInfo) bool { return c.Keys == nil })
	lacking := missingKeys(clients)
	status.NoteFindings(st, objstore.KeyMissing, plural.Word(len(lacking), "%d client cannot read encrypted mail", "%d clients cannot read encrypted mail"), lacking)
	m.NoteKeyCopies(ctx, st, clients...)
	return nil
}

// missingKeys accepts a gateway or library client without a key file, which may serve only unencrypted data.
func missingKeys(clients []monapi.ClientInfo) (lacking []status.Finding) {
	var active []string // several while the clients learn of a rotation
	for _, c := range clients {
		if c.Connected && c.Keys.Active != "" && !slices.Contains(active, c.Keys.Active) {
			active = append(active, c.Keys.Active)
		}
	}
	for _, c := range clients {
		keys := *c.Keys
		if !c.Connected || len(keys.File) == 0 && c.Kind != monapi.MountClient {
			continue
		}
		has := func(id string) bool { return slices.Contains(keys.File, id) }
		if keys.Active == "" && len(keys.File) > 0 && len(active) > 0 && !slices.ContainsFunc(active, has) {
			keys.Missing = active[:1] // a restricted client cannot read which key is active
		}
		for _, line := range keys.Lacks() {
			lacking = append(lacking, status.Finding{Subject: monapi.HealthSubject{Host: terminal.Escape(c.Host)}, Text: c.Label() + " " + terminal.Escape(line)})
		}
	}
	return lacking
}

// NoteKeyCopies raises the checks for master keys that have no checked copy. It uses the
// reports of backups and log shipping, and the Keys of the clients.
func (m *Service) NoteKeyCopies(ctx context.Context, st *monapi.Status, clients ...monapi.ClientInfo) {
	if st.Site != nil && (objstore.Site{Role: st.Site.Role}).Receives() {
		return // only the primary can record a copy
	}
	keys := uncopiedKeys(clients)
	if key, err := db.ReadRecord[monapi.UncopiedKey](ctx, m.DB, keyUncopiedKey, clientv3.WithSerializable()); err != nil {
		status.BackupUnknown(st, "cannot read the record of the key file's copy: "+err.Error())
	} else if key != nil && key.ID != "" {
		keys = append(keys, *key)
	}
	var inUse, unused []string
	for _, key := range keys {
		// A check is never taken back, so a client that knows of one has the newer information.
		if slices.ContainsFunc(clients, func(c monapi.ClientInfo) bool { return c.Keys.Copied(key.ID) }) {
			continue
		}
		if slices.Contains(keys, monapi.UncopiedKey{ID: key.ID, InUse: true}) {
			inUse = append(inUse, "a restore needs master key "+terminal.Escape(key.ID))
		} else {
			unused = append(unused, "it lacks master key "+terminal.Escape(key.ID))
		}
	}
	if slices.Sort(inUse); len(inUse) > 0 {
		status.Raise(st, healthcode.KeyNoCopy, "the key file has no checked copy", slices.Compact(inUse))
	} else if slices.Sort(unused); len(unused) > 0 {
		status.Raise(st, healthcode.KeyCopyOld, "the checked copy of the key file is out of date", slices.Compact(unused))
	}
}

// uncopiedKeys uses the connected clients of an encrypted store. If there is none, it uses the one that has left last.
func uncopiedKeys(clients []monapi.ClientInfo) (keys []monapi.UncopiedKey) {
	var current []monapi.ClientInfo
	var last monapi.ClientInfo
	for _, c := range clients {
		switch {
		case c.Keys.Active == "":
		case c.Connected:
			current = append(current, c)
		case !c.LastContact.Before(last.LastContact):
			last = c
		}
	}
	if len(current) == 0 && last.Keys != nil {
		current = append(current, last)
	}
	for _, c := range current {
		for _, id := range c.Keys.Uncopied {
			keys = append(keys, monapi.UncopiedKey{ID: id, InUse: id == c.Keys.Active})
		}
	}
	return keys
}

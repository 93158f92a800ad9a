package api

import (
	"net/http"
	"time"

	"pillarbox/cmd/internal/dashboard/api/apiv1"
	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore/fault"
)

// SearchMail implements apiv1.ServerInterface.
func (s Server) SearchMail(w http.ResponseWriter, r *http.Request, p apiv1.SearchMailParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.Search) (reply, error) {
		q := lostmail.Query{
			Subject: valueOf(body.Subject), From: valueOf(body.From), Folder: valueOf(body.Folder),
			Period:    merge.Period{Since: valueOf(body.DeletedSince), Until: valueOf(body.DeletedUntil)},
			TrashOnly: valueOf(body.TrashOnly), SameOwner: valueOf(body.SameOwner),
		}
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.Search(r.Context(), p.Name, q) })
	})
}

// ListMessages implements apiv1.ServerInterface.
func (s Server) ListMessages(w http.ResponseWriter, r *http.Request, id apiv1.ID, p apiv1.ListMessagesParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		found, err := c.Found(r.Context(), id)
		if err != nil {
			return reply{}, err
		}
		list := apiv1.MessageList{Total: len(found.Messages)}
		from, to, err := pageOf(list.Total, p.Offset, p.Limit)
		for i, m := range found.Messages[from:to] {
			list.Items = append(list.Items, apiv1.Message{
				ID: from + i, Folder: m.Folder, From: m.From, Subject: m.Subject, Bytes: m.Size, Problem: unlessZero(m.Problem),
				Received: m.Received.UTC(), Deleted: timeOf(m.Deleted), Backup: timeOf(m.Backup),
			})
		}
		return ok(list), err
	})
}

// ListBackups implements apiv1.ServerInterface.
func (s Server) ListBackups(w http.ResponseWriter, r *http.Request, p apiv1.ListBackupsParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.Backups(r.Context(), p.Name) })
	})
}

// RestoreMail implements apiv1.ServerInterface.
func (s Server) RestoreMail(w http.ResponseWriter, r *http.Request, p apiv1.RestoreMailParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.Restore) (reply, error) {
		if body.Search != nil && *body.Search == "" { // an unset variable in a script must not restore the whole trash
			return reply{}, fault.Usage.Errorf("search is empty; give the ID of a search, or omit it")
		}
		restoration := desk.Restoration{
			Search: valueOf(body.Search), Messages: valueOf(body.Messages), Folder: valueOf(body.Folder),
			SameOwner: valueOf(body.SameOwner), WithoutFlags: valueOf(body.WithoutFlags),
		}
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.Restore(r.Context(), p.Name, restoration) })
	})
}

// RollBack implements apiv1.ServerInterface.
func (s Server) RollBack(w http.ResponseWriter, r *http.Request, p apiv1.RollBackParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.Rollback) (reply, error) {
		rollback := desk.Rollback{
			At: body.At, DryRun: valueOf(body.DryRun), Confirm: valueOf(body.Confirm),
			KeepSettings: valueOf(body.KeepSettings), WithoutFlags: valueOf(body.WithoutFlags),
		}
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.RollBack(r.Context(), p.Name, rollback) })
	})
}

// ExportMail implements apiv1.ServerInterface.
func (s Server) ExportMail(w http.ResponseWriter, r *http.Request, p apiv1.ExportMailParams) {
	serveBody(s, w, r, func(c desk.Caller, body apiv1.Export) (reply, error) {
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return c.Export(r.Context(), p.Name, valueOf(body.At)) })
	})
}

// GetFile implements apiv1.ServerInterface.
func (s Server) GetFile(w http.ResponseWriter, r *http.Request, id apiv1.ID) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		zip, err := c.OpenExport(r.Context(), id)
		return ok(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer func() { _ = zip.Close() }() // it was only read
			w.Header().Set("Content-Type", "application/zip")
			http.ServeContent(w, r, "", time.Time{}, zip)
		})), err
	})
}

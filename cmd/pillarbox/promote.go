package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/offsite/site"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// onSite returns an action that works on the cluster of --conf.
func onSite(fn func(*cli.Context, *site.Cluster) error) cli.ActionFunc {
	return noOperands(func(c *cli.Context) error {
		sel, err := selector(c).OrHost()
		if err != nil {
			return err
		}
		if sel.Local() {
			return failure(exitForeign, "%s applies to a whole cluster; %s", c.Command.HelpName, admin.RunOnServer)
		}
		cluster, err := site.Open(c.Context, site.Access{Conf: c.String("conf")}, errorLog(c))
		if err != nil {
			return err
		}
		return errors.Join(fn(c, cluster), cluster.Close())
	})
}

func showRole(c *cli.Context, role objstore.SiteRole, text string) error {
	return showText(c, struct {
		Role objstore.SiteRole `json:"role"`
	}{role}, text+"\n")
}

func demoteCommand() *cli.Command {
	return &cli.Command{
		Name: "demote", Usage: "make the primary site read-only, and wait until the standby has all its mail", ArgsUsage: " ",
		Flags: adminFlags(&cli.BoolFlag{Name: "force", Usage: "stop accepting mail even if the standby is behind or unreachable"}),
		Action: onSite(func(c *cli.Context, cluster *site.Cluster) error {
			role, err := cluster.Demote(c.Context, c.Bool("force"), progressLines(c))
			if err != nil {
				return err
			}
			return showRole(c, role, "The other site has all changes. Run 'pillarbox promote' there.")
		}),
	}
}

func promoteCommand() *cli.Command {
	return &cli.Command{
		Name: "promote", Usage: "make the standby site the primary, after 'demote' or a disaster", ArgsUsage: " ",
		Description: "On a site whose demotion is not complete, this cancels the demotion.",
		Flags:       adminFlags(&cli.BoolFlag{Name: "force", Usage: "promote even if the other site is not known to be down; its last changes then need 'pillarbox rejoin'"}),
		Action: onSite(func(c *cli.Context, cluster *site.Cluster) error {
			began := time.Now()
			p, err := cluster.Promote(c.Context, c.Bool("force"), progressLines(c))
			if err == nil {
				err = showText(c, p, promotionText(p, began))
			}
			if err == nil && p.MissingChunks > 0 {
				return failure(exitDamaged, "the cluster lacks %s that one of the sites could not read; 'pillarbox status --format json' lists them", plural.Count(p.MissingChunks, "chunk", "chunks"))
			}
			return err
		}),
	}
}

func promotionText(p site.Promotion, began time.Time) (text string) {
	if p.Unfenced {
		return "This cluster accepts mail again. If a restored store exists, that store keeps the external pool, and may have newer mail; see 'pillarbox rescue'.\n"
	}
	for _, line := range p.Repairs {
		text += terminal.Escape(line) + "\n"
	}
	switch text += "This cluster is the primary. "; {
	case p.Planned && p.MissingChunks > 0:
		return text + "Some files are unreadable.\n"
	case p.Planned:
		return text + "No change was lost.\n"
	case p.CompleteUntil.IsZero():
		text += "It is unknown up to when it is complete.\n"
	default:
		text += "It has all changes up to " + formatTime(p.CompleteUntil) + ", and may have later ones.\n"
	}
	return text + "Keep 'pillarbox replicate' running: it makes the old primary read-only when that returns.\n" +
		"If the replicator cannot reach it, it still accepts mail; then run 'pillarbox demote --force' there.\n" + skipUIDsAdvice(began)
}

func detachCommand() *cli.Command {
	return &cli.Command{
		Name: "detach", Usage: "on the primary site: give up the other site for good", ArgsUsage: " ",
		Description: "The other cluster can never be paired with this one again. If it is a former primary, nothing makes it read-only.",
		Flags:       adminFlags(&cli.BoolFlag{Name: "yes", Usage: "confirm that the other site is given up"}),
		Action: onSite(func(c *cli.Context, cluster *site.Cluster) error {
			if err := discard.Detach.Check(errors.New("this cannot be undone, and a new standby needs a full copy"), c.Bool("yes")); err != nil {
				return err
			}
			if err := cluster.Detach(c.Context); err != nil {
				return err
			}
			return showRole(c, objstore.SiteAlone, "This cluster has no standby.")
		}),
	}
}

// siteRow returns the row of a cluster's `status` about the other site.
func siteRow(s *monapi.SiteStatus) string {
	switch {
	case s == nil:
		return ""
	case s.Role == objstore.SiteRestoring:
		return fmt.Sprintf("site\trestoring store %s\n", terminal.Escape(s.Peer))
	case s.LagSeconds == nil:
		return fmt.Sprintf("site\t%s, lag unknown\n", s.Role)
	}
	return fmt.Sprintf("site\t%s, lag %v\n", s.Role, wholeSeconds(*s.LagSeconds))
}

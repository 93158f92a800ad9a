package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pillarbox/cmd/internal/health"
	"pillarbox/mon"
	"pillarbox/objstore"
)

// healthTime bounds a health request, which may have to search for paths.
const healthTime = 10 * time.Second

// health evaluates a single-node store, or what a cluster's mount knows of itself.
func (s *stack) health(ctx context.Context, opt upOptions) *mon.Status {
	m := s.client.Map()
	st := &mon.Status{FSID: m.FSID, Epoch: m.Epoch, Health: mon.HealthOK, Checks: []mon.HealthCheck{}}
	if s.osd != nil {
		st = mon.SingleNodeStatus(m, health.Report(ctx, s.osd))
		health.Raise(st, s.ship.health()...)
		health.Raise(st, s.refused(ctx))
		health.Raise(st, opt.pools.unusable(m)...)
	}
	if cl := s.client.Stats(); cl.GroupsAway > 0 {
		health.Raise(st, fmt.Errorf("%d of %d metadata placement groups are unreachable; %d OSDs are not responding", cl.GroupsAway, cl.Groups, cl.OSDsSilent))
	}
	if sf, err := s.client.StatFS(ctx); err != nil {
		health.Raise(st, err)
	} else if sf.Avail == 0 {
		health.Raise(st, objstore.PoolFull.Errorf("the store is full"))
	}
	if lacks, err := s.sealed.LacksKeyFile(ctx); lacks {
		health.Raise(st, objstore.KeyMissing.Errorf("the store is encrypted, but was started without --key-file"))
	} else if !errors.Is(err, objstore.NotPermitted) { // a restricted client may not read the root
		health.Raise(st, err)
	}
	for _, p := range s.pools.Pools() {
		health.Raise(st, p.Problem())
	}
	var external []objstore.Ino
	for _, id := range s.sealed.Damaged(ctx) {
		if m.OutsideOf(id) != nil { // OSDs report the others
			external = append(external, id.Ino)
		}
	}
	for _, line := range health.Describe(ctx, s.fs, external) {
		health.Raise(st, objstore.PoolDamaged.Errorf("%s", line))
	}
	return st
}

// unusable reports the external pools whose settings are incomplete on this host.
func (f poolFiles) unusable(m *objstore.Map) (errs []error) {
	for _, p := range m.Pools {
		if p.Outside == nil || f[p.Name] != "" {
			continue
		}
		t, err := poolType(p.Outside.Type)
		if err == nil {
			err = t.Check(p.Outside.Settings)
		}
		if err != nil {
			errs = append(errs, objstore.PoolNoCredentials.Errorf("pool %s needs --pool %[1]s=FILE: %w", p.Name, err))
		}
	}
	return errs
}

func (a *admin) serveHealth(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), healthTime)
	defer cancel()
	st := a.s.health(ctx, a.opt)
	health.NameDamage(ctx, st, a.s.fs)
	a.answer(w, st)
}

// serveScrub sends empty lines until the scrub ends, and then its result.
func (a *admin) serveScrub(w http.ResponseWriter, r *http.Request) {
	var result scrubAnswer
	a.goOn(w, r, func(ctx context.Context) error {
		result.set(a.s.osd.Scrub(ctx))
		return nil
	}, func(done bool, _ error) any {
		if !done {
			return nil
		}
		return &result
	})
}

// healthMetrics exports the health that status evaluates. If it cannot, health is an error.
func healthMetrics(status func(context.Context) (*mon.Status, error), log *slog.Logger) prometheus.Collector {
	return newGauges(log, map[string]*prometheus.Desc{
		"health": desc("pillarbox_health", "0: HEALTH_OK, 1: HEALTH_WARN, 2: HEALTH_ERR"),
		"check":  desc("pillarbox_health_check", "1 for each active health code", "code"),
	}, func(ctx context.Context, set func(string, float64, ...string)) error {
		st, err := status(ctx)
		if err != nil {
			st = &mon.Status{Health: mon.HealthErr}
		}
		set("health", float64(health.Level(st)))
		for _, c := range st.Checks {
			set("check", 1, c.Code)
		}
		return err
	})
}

func (s *stack) healthMetrics(opt upOptions, log *slog.Logger) prometheus.Collector {
	return healthMetrics(func(ctx context.Context) (*mon.Status, error) { return s.health(ctx, opt), nil }, log)
}

package mon

import (
	"context"

	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/accesstokens"
	"pillarbox/mon/internal/offsite"
	"pillarbox/mon/internal/s3users"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// handlerFunc executes one command. It has the form of a method expression.
type handlerFunc[Req, Res any] = func(*Monitor, context.Context, Req) (Res, error)

// handler is a command with the function that executes it.
type handler struct {
	monapi.Spec
	checkCount func(int) error
	run        func(ctx context.Context, m *Monitor, args []string, options map[string]string) (any, error)
}

func handle[Req, Res any](c monapi.Command[Req, Res], fn handlerFunc[Req, Res]) handler {
	return handler{c.Spec, c.CheckCount, func(ctx context.Context, m *Monitor, args []string, options map[string]string) (any, error) {
		req, err := c.Decode(args, options)
		if err != nil {
			return nil, err
		}
		res, err := fn(m, ctx, req)
		if err != nil {
			return nil, err
		}
		return res, nil
	}}
}

// editFunc is a command that only changes the map. It may be called several times.
type editFunc[Req any] = func(*objstore.Map, Req) error

func editMap[Req any](c monapi.Command[Req, monapi.Changed], edit editFunc[Req]) handler {
	return handle(c, func(m *Monitor, ctx context.Context, req Req) (monapi.Changed, error) {
		_, options := c.Encode(req)
		return m.change(ctx, monapi.Forced(options), func(cm *objstore.Map) error { return edit(cm, req) })
	})
}

// query is a command without parameters.
func query[Res any](fn func(*Monitor, context.Context) (Res, error)) handlerFunc[monapi.None, Res] {
	return func(m *Monitor, ctx context.Context, _ monapi.None) (Res, error) { return fn(m, ctx) }
}

func usersCommand[Req, Res any](fn func(*s3users.Service, context.Context, Req) (Res, error)) handlerFunc[Req, Res] {
	return func(m *Monitor, ctx context.Context, req Req) (Res, error) { return fn(m.Users, ctx, req) }
}

func accessCommand[Req, Res any](fn func(*access.Service, context.Context, Req) (Res, error)) handlerFunc[Req, Res] {
	return func(m *Monitor, ctx context.Context, req Req) (Res, error) { return fn(m.Access, ctx, req) }
}

func tokensCommand[Req, Res any](fn func(accesstokens.Service, context.Context, Req) (Res, error)) handlerFunc[Req, Res] {
	return func(m *Monitor, ctx context.Context, req Req) (Res, error) {
		return fn(accesstokens.Service{DB: m.db, Now: m.now}, ctx, req)
	}
}

func offsiteCommand[Req, Res any](fn func(*offsite.Service, context.Context, Req) (Res, error)) handlerFunc[Req, Res] {
	return func(m *Monitor, ctx context.Context, req Req) (Res, error) { return fn(m.Offsite, ctx, req) }
}

// findHandler returns the first handler that matches a message, or nil.
func findHandler(words []string, options map[string]string) *handler {
	for i := range handlers {
		if handlers[i].Matches(words, options) {
			return &handlers[i]
		}
	}
	return nil
}

var handlers = []handler{
	handle(monapi.GetStatus, query((*Monitor).Status)),
	handle(monapi.Map, query((*Monitor).Map)),
	editMap(monapi.SetFlag, flag(true)),
	editMap(monapi.UnsetFlag, flag(false)),
	handle(monapi.MonRemove, (*Monitor).cmdMonRemove),
	handle(monapi.MonRejoin, (*Monitor).cmdMonRejoin),
	handle(monapi.FailbackStart, (*Monitor).cmdFailback),
	handle(monapi.FailbackStatus, (*Monitor).cmdFailbackStatus),
	handle(monapi.GetBalancerStatus, (*Monitor).cmdBalancerStatus),
	handle(monapi.BalancerOn, switchBalancer(true)),
	handle(monapi.BalancerOff, switchBalancer(false)),
	editMap(monapi.CompressionOn, setCompression(objstore.CompressionOn)),
	editMap(monapi.CompressionOff, setCompression(objstore.CompressionOff)),
	handle(monapi.UpgradeStatus, upgradeStatus),
	handle(monapi.UpgradeEnable, enableUpgrade),
	handle(monapi.AllowConversion, query(allowConversion)),
	editMap(monapi.HashedHomesEnable, enableHashedHomes),

	handle(monapi.OSDOKToStop, (*Monitor).cmdOKToStop),
	handle(monapi.StopReserve, reserveStop),
	handle(monapi.StopRelease, releaseStop),
	handle(monapi.HostReboot, reserveStop),
	handle(monapi.QuotaWarn, setQuotaWarnings),
	editMap(monapi.OSDIn, markIn(true)),
	editMap(monapi.OSDOut, markIn(false)),
	handle(monapi.OSDDown, (*Monitor).cmdOSDDown),
	handle(monapi.OSDRemove, (*Monitor).cmdRemove),
	editMap(monapi.OSDReweight, reweightOSD),
	editMap(monapi.OSDSetWeight, setOSDWeight),
	editMap(monapi.OSDMove, moveOSD),
	editMap(monapi.OSDSetClass, setClass),
	editMap(monapi.OSDRemoveClass, removeClass),
	editMap(monapi.SetNearFullRatio, ratio(func(r *objstore.Ratios) *float64 { return &r.NearFull })),
	editMap(monapi.SetBackfillFullRatio, ratio(func(r *objstore.Ratios) *float64 { return &r.BackfillFull })),
	editMap(monapi.SetBackgroundRatio, setBackgroundRatio),
	editMap(monapi.SetFullRatio, ratio(func(r *objstore.Ratios) *float64 { return &r.Full })),

	handle(monapi.PGLost, listLostGroups),
	handle(monapi.PGCheckLost, checkLostGroups),
	handle(monapi.PGGiveUp, giveUpGroups),
	editMap(monapi.PGFinishGiveUp, finishGiveUp),

	handle(monapi.PoolCreate, (*Monitor).cmdPoolCreate),
	handle(monapi.PoolRemove, (*Monitor).cmdPoolRemove),
	handle(monapi.PoolSet, (*Monitor).cmdPoolSet),
	editMap(monapi.PoolRuleSet, setPoolRule),
	editMap(monapi.PoolRuleRemove, removePoolRule),
	editMap(monapi.TrashSet, setTrashRule),
	editMap(monapi.TrashUnset, unsetTrashRule),
	editHolds(monapi.HoldSet, setHold),
	handle(monapi.HoldList, (*Monitor).cmdHolds),
	handle(monapi.HoldExport, (*Monitor).cmdHolds),
	handle(monapi.HoldReleaseLost, releaseLost),
	editHolds(monapi.HoldLock, lockHold),
	editHolds(monapi.HoldRemove, removeHold),
	editMap(monapi.TierSet, setTierRule),
	editMap(monapi.TierUnset, unsetTierRule),

	handle(monapi.HostList, query(listHosts)),
	handle(monapi.HostSet, setHost),
	handle(monapi.HostProbe, probeHost),

	handle(monapi.AuthList, accessCommand((*access.Service).AuthList)),
	handle(monapi.AuthRevoke, (*Monitor).cmdAuthRevoke),
	handle(monapi.TokenCreate, (*Monitor).cmdToken),
	handle(monapi.TokenList, accessCommand((*access.Service).TokenList)),
	handle(monapi.TokenRemove, accessCommand((*access.Service).TokenRemove)),
	handle(monapi.ClientList, accessCommand((*access.Service).ClientList)),
	handle(monapi.AuditList, accessCommand((*access.Service).AuditList)),
	handle(monapi.AuditAdd, accessCommand((*access.Service).AuditAdd)),

	handle(monapi.AccessCreate, tokensCommand(accesstokens.Service.Create)),
	handle(monapi.AccessRevoke, tokensCommand(accesstokens.Service.Revoke)),
	handle(monapi.AccessFind, tokensCommand(accesstokens.Service.Find)),
	handle(monapi.AccessList, tokensCommand(accesstokens.Service.List)),
	handle(monapi.AccessRestore, tokensCommand(accesstokens.Service.Restore)),

	handle(monapi.GetBackupStatus, offsiteCommand((*offsite.Service).BackupStatus)),
	handle(monapi.BackupMaxAge, offsiteCommand((*offsite.Service).SetMaxAge)),
	handle(monapi.BackupPending, offsiteCommand(offsite.ReportPending(objstore.RetentionBackups))),
	handle(monapi.ErasureAnnounce, offsiteCommand((*offsite.Service).AnnounceErasure)),
	handle(monapi.ShipPending, offsiteCommand(offsite.ReportPending(objstore.RetentionHistory))),
	handle(monapi.BackupVerified, offsiteCommand((*offsite.Service).ReportVerified)),
	handle(monapi.BackupResult, offsiteCommand((*offsite.Service).ReportResult)),
	handle(monapi.BackupRunning, offsiteCommand((*offsite.Service).ReportRunning)),
	handle(monapi.BackupExpected, offsiteCommand((*offsite.Service).ExpectBackups)),
	handle(monapi.ShipEnd, offsiteCommand((*offsite.Service).ReportLogEnd)),
	handle(monapi.ShipVerified, offsiteCommand((*offsite.Service).ReportShippedDamage)),
	handle(monapi.BackupKey, offsiteCommand((*offsite.Service).ReportUncopiedKey)),
	handle(monapi.KeyHolders, offsiteCommand((*offsite.Service).KeyHolders)),
	handle(monapi.BackupNeeded, offsiteCommand((*offsite.Service).NeedBackup)),
	handle(monapi.BackupForked, offsiteCommand((*offsite.Service).ReportForkedBackup)), // before BackupReport
	handle(monapi.BackupReport, offsiteCommand((*offsite.Service).ReportBackup)),
	handle(monapi.UncoveredReport, offsiteCommand((*offsite.Service).ReportCoverage)), // before ShipReport
	handle(monapi.ShipForked, offsiteCommand((*offsite.Service).ReportForkedLog)),
	handle(monapi.ShipAhead, offsiteCommand((*offsite.Service).ReportPoolAhead)),
	handle(monapi.ShipReplaced, markReplaced),
	handle(monapi.ShipReport, offsiteCommand((*offsite.Service).ReportLag)),

	handle(monapi.AlertsGet, query(getAlerts)),
	handle(monapi.AlertsSet, swapAlerts),
	handle(monapi.AlertsUpdate, swapAlerts),
	handle(monapi.AlertsReport, reportAlerts),
	handle(monapi.AlertsKept, query(keptAlerts)),
	handle(monapi.AlertsRestore, restoreAlerts),
	handle(monapi.AlertsResume, query(resumeAlerts)),
	handle(monapi.MailServersReport, reportMailServers),

	handle(monapi.GrowthGet, query(getGrowth)),
	handle(monapi.GrowthRecord, recordGrowth),
	handle(monapi.GrowthBaseline, query(growthBaseline)),

	handle(monapi.SiteGet, getSite),
	handle(monapi.SiteSet, setSite),
	handle(monapi.SiteReport, reportSite),
	handle(monapi.SiteUsers, setSiteUsers),

	handle(monapi.S3UserList, usersCommand((*s3users.Service).UserList)),
	handle(monapi.S3Version, usersCommand((*s3users.Service).Version)), // before S3Keys
	handle(monapi.S3Keys, usersCommand((*s3users.Service).Keys)),
	handle(monapi.S3UserCreate, usersCommand((*s3users.Service).UserCreate)),
	handle(monapi.S3UserRemove, usersCommand((*s3users.Service).UserRemove)),
	handle(monapi.S3UserSuspend, usersCommand(s3users.Suspend(true))),
	handle(monapi.S3UserEnable, usersCommand(s3users.Suspend(false))),
	handle(monapi.S3KeyCreate, usersCommand((*s3users.Service).KeyCreate)),
	handle(monapi.S3KeyRemove, usersCommand((*s3users.Service).KeyRemove)),
	handle(monapi.S3QuotaSet, usersCommand((*s3users.Service).Quota)),
	handle(monapi.S3Grant, usersCommand((*s3users.Service).Grant)),
	handle(monapi.S3TempURLSecret, usersCommand((*s3users.Service).TempURLSecret)),
	handle(monapi.S3Bind, usersCommand((*s3users.Service).Bind)),
}

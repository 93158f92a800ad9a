package monapi

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// sample is a message of a released program, with a function that decodes and encodes a message.
type sample struct {
	line   string
	recode func([]string, map[string]string) ([]string, map[string]string, bool)
}

func pin[Req, Res any](c Command[Req, Res], line string) sample {
	return sample{line, func(words []string, options map[string]string) ([]string, map[string]string, bool) {
		r, ok := c.Recognize(words, options)
		words, options = c.Encode(r)
		return words, options, ok
	}}
}

func split(line string) (words []string, options map[string]string) {
	options = map[string]string{}
	for word := range strings.SplitSeq(line, " ") {
		if option, ok := strings.CutPrefix(word, "--"); ok {
			name, value, _ := strings.Cut(option, "=")
			options[name] = value
		} else {
			words = append(words, word)
		}
	}
	return words, options
}

var released = []sample{
	pin(GetStatus, "status"),
	pin(Map, "map"),
	pin(SetFlag, "set noout"),
	pin(UnsetFlag, "unset noout"),
	pin(MonRemove, "mon rm mon.b"),
	pin(GetBalancerStatus, "balancer status"),
	pin(BalancerOn, "balancer on"),
	pin(BalancerOff, "balancer off"),
	pin(CompressionOn, "compression on"),
	pin(CompressionOff, "compression off"),
	pin(HashedHomesEnable, "hashed-homes enable"),
	pin(OSDOKToStop, "osd ok-to-stop 1 osd.2"),
	pin(OSDIn, "osd in 1"),
	pin(OSDOut, "osd out osd.1 2 --force=true"),
	pin(OSDDown, "osd down 1"),
	pin(OSDRemove, "osd rm 1"),
	pin(OSDReweight, "osd reweight 1 0.5"),
	pin(OSDSetWeight, "osd crush reweight 1 2"),
	pin(OSDMove, "osd crush move 1 host=h rack="),
	pin(OSDSetClass, "osd crush set-device-class ssd 1 2"),
	pin(OSDRemoveClass, "osd crush rm-device-class 1"),
	pin(SetNearFullRatio, "osd set-nearfull-ratio 0.8"),
	pin(SetBackfillFullRatio, "osd set-backfillfull-ratio 0.9"),
	pin(SetBackgroundRatio, "osd set-background-ratio 0.5"),
	pin(SetFullRatio, "osd set-full-ratio 0.95"),
	pin(PoolCreate, "pool create p --size=3 --min_size=2 --k=4 --m=2 --pgs=8 --chunk_size=65536 --failure_domain=rack --class=any --outside={}"),
	pin(PoolRemove, "pool rm p"),
	pin(PoolSet, "pool set p size 3"),
	pin(PoolRuleSet, "pool rule set 5 /a p"),
	pin(PoolRuleRemove, "pool rule rm /a 5"),
	pin(TrashSet, "trash set 5 /a 60"),
	pin(TrashUnset, "trash unset 5"),
	pin(HoldSet, "hold set 5 /a 60 0 1"),
	pin(TrashSet, "trash set 5 /a 60 --defer=true --parent=1"),
	pin(TrashUnset, "trash unset 5 --defer=true --parent=1"),
	pin(HoldSet, "hold set 5 /a 60 0 1 --defer=true"),
	pin(BackupPending, `backup report pending [{"kind":"backup","name":"/b","from":9,"to":1,"left_seconds":5}]`),
	pin(ErasureAnnounce, "erasure announce 70557e3e1ea4d28d"),
	pin(ShipPending, "ship report pending null"),
	pin(HoldList, "hold ls /a"),
	pin(HoldExport, "hold export /a"),
	pin(HoldReleaseLost, "hold release-lost 5 6"),
	pin(PGLost, "pg lost"),
	pin(PGCheckLost, "pg check-lost 5 6"),
	pin(PGGiveUp, "pg give-up 5 6"),
	pin(PGFinishGiveUp, "pg finish-give-up 40 5 6"),
	pin(HoldLock, "hold lock 5"),
	pin(HoldRemove, "hold rm 5"),
	pin(HoldRemove, "hold rm 5 --path=/example.org/alice"),
	pin(TierSet, "tier set 5 /a 60 p"),
	pin(TierSet, "tier set 5 /a 0"),
	pin(TierUnset, "tier unset 5"),
	pin(AuthList, "auth ls"),
	pin(HostList, "host ls"),
	pin(HostProbe, "host probe s2:7111"),
	pin(AuthRevoke, "auth revoke client.a"),
	pin(TokenCreate, "token create client client.a --ttl=1h"),
	pin(TokenList, "token ls"),
	pin(TokenRemove, "token rm abc"),
	pin(ClientList, "client ls"),
	pin(AuditList, "audit ls id"),
	pin(AuditAdd, "audit add text done"),
	pin(GetBackupStatus, "backup status"),
	pin(BackupMaxAge, "backup max-age 1h0m0s"),
	pin(BackupReport, "backup report 2026-01-02T03:04:05.5Z 2s 1"),
	pin(UpgradeStatus, "upgrade status"),
	pin(UpgradeEnable, "upgrade enable"),
	pin(AllowConversion, "upgrade conversion"),
	pin(ShipEnd, "ship report end 01:meta/x"),
	pin(ShipForked, "ship report forked"),
	pin(ShipAhead, "ship report ahead"),
	pin(ShipVerified, "ship report verified --cause=lost --repair=true"),
	pin(ShipReplaced, "ship report replaced"),
	pin(BackupResult, "backup report result /backup full"),
	pin(BackupRunning, "backup report running /backup mx1 5m0s"),
	pin(AlertsKept, "alerts kept"),
	pin(AlertsResume, "alerts resume"),
	pin(BackupExpected, "backup report expected"),
	pin(BackupKey, "backup report key --id=0123 --in-use=true"),
	pin(KeyHolders, "key holders"),
	pin(BackupNeeded, "backup report needed"),
	pin(BackupVerified, "backup report verified 3s"),
	pin(ShipReport, "ship report 3s"),
	pin(UncoveredReport, "ship report uncovered unknown"),
	pin(UncoveredReport, "ship report uncovered 7"),
	pin(S3UserList, "s3 user ls --by=user --after="),
	pin(S3Keys, "s3 keys --by=key --name=K"),
	pin(S3Version, "s3 keys --version=true"),
	pin(S3UserCreate, "s3 user create u --display-name=U --email=u@x --uid=0 --gid=8 --access-key=K --secret-key=S"),
	pin(S3UserRemove, "s3 user rm u"),
	pin(S3UserSuspend, "s3 user suspend u"),
	pin(S3UserEnable, "s3 user enable u"),
	pin(S3KeyCreate, "s3 key create u"),
	pin(S3KeyRemove, "s3 key rm K"),
	pin(S3QuotaSet, "s3 quota set u 9"),
	pin(S3Grant, "s3 grant b u read --dir=5"),
	pin(S3TempURLSecret, "s3 tempurl-secret u"),
	pin(S3Bind, "s3 bind u b 0"),
	pin(S3Survey, "s3 survey 4"),
}

func TestReleasedWords(t *testing.T) {
	for _, s := range released {
		words, options := split(s.line)
		if w, o, ok := s.recode(words, options); !ok || !slices.Equal(w, words) || !maps.Equal(o, options) {
			t.Errorf("%s: became %q %q, recognized: %v", s.line, w, o, ok)
		}
	}
}

// The encoding of every accepted request must decode to the same encoding.
func FuzzDecode(f *testing.F) {
	for _, s := range released {
		f.Add(s.line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		for _, s := range released {
			words, options, ok := s.recode(split(line))
			if !ok {
				continue
			}
			if w, o, ok := s.recode(words, options); !ok || !slices.Equal(w, words) || !maps.Equal(o, options) {
				t.Errorf("%q %q became %q %q, recognized: %v", words, options, w, o, ok)
			}
		}
	})
}

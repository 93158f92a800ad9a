package e2e

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// callerNames has a name for each process that makes calls.
var callerNames = []string{"files0", "files1", "owner", "lister", "racer0", "racer1", "agent", "panel"}

func (r *stallRound) prepareFiles() {
	for _, user := range stallFileUsers {
		makeMaildir(r.t, r.path(r.stalled, user, ""))
	}
}

func (r *stallRound) startCalls() {
	for _, who := range []string{"files0", "files1"} {
		r.repeat(0, 100*time.Millisecond, func(random *rand.Rand, n int) { r.useFile(who, random, n) })
	}
	r.repeat(r.visitDelay(), 500*time.Millisecond, r.chmodHome)
	r.repeat(0, 200*time.Millisecond, r.raceToCreate)
	r.repeat(0, 200*time.Millisecond, r.raceWithFolder)
}

func (r *stallRound) newFile(path string, random *rand.Rand) callRequest {
	size := smallLetter
	if random.IntN(10) == 0 {
		size = largeLetter
	}
	return callRequest{Verb: callCreate, Path: path, Text: string(r.ledger.newLetter(size).wire()), Exclusive: true, Sync: random.IntN(2) == 0}
}

// useFile takes a new file through a part of a message's life. It stops at the first error, so that its effect stays visible.
func (r *stallRound) useFile(who string, random *rand.Rand, n int) {
	in := func(dir string) string { return r.path(r.stalled, callsUser, fmt.Sprint(dir, "/", who, "-", n)) }
	tmp, fresh, seen := in("tmp"), in("new"), in("cur")+":2,"
	script := []callRequest{r.newFile(tmp, random), {Verb: callRename, Path: tmp, To: fresh}}
	if random.IntN(2) == 0 {
		script = append(script[:1], callRequest{Verb: callLink, Path: tmp, To: fresh}, callRequest{Verb: callUnlink, Path: tmp})
	}
	script = append(script, []callRequest{
		{Verb: callRename, Path: fresh, To: seen},
		{Verb: callRead, Path: seen},
		{Verb: callRename, Path: seen, To: seen + "S"},
		{Verb: callUnlink, Path: seen + "S"},
	}...)
	switch random.IntN(8) {
	case 0:
		script = []callRequest{{Verb: callMkdir, Path: tmp}}
	case 1, 2:
		script[len(script)-1] = callRequest{Verb: callLink, Path: seen + "S", To: seen + "copy"}
	default:
		script = script[:1+random.IntN(len(script))]
	}
	var calls []*madeCall
	for _, q := range script {
		c := r.call(who, r.stalled, q)
		if calls = append(calls, c); !c.succeeded() {
			break
		}
		time.Sleep(millisBetween(random, 0, 30))
	}
	r.wantEffects(calls...)
}

// chmodHome is the owner of callsUser, who works on the other host.
func (r *stallRound) chmodHome(_ *rand.Rand, n int) {
	home, mode := r.other.home(callsUser), []uint32{0o750, 0o700}[n%2]
	chmod := r.call("owner", r.other, callRequest{Verb: callChmod, Path: home, Mode: mode})
	stat := r.call("owner", r.other, callRequest{Verb: callStat, Path: home})
	r.call("owner", r.other, callRequest{Verb: callList, Path: r.path(r.other, callsUser, "new")})
	if stat.succeeded() && (stat.result.Owner != vmailID || chmod.succeeded() && stat.result.Mode != mode) {
		r.judge(func() {
			r.violated(wrongResult, "owner %d and mode %#o after %v", stat.result.Owner, stat.result.Mode, chmod)
		})
	}
}

// raceToCreate creates one name on both hosts. Both must get the same file, or only one with O_EXCL.
func (r *stallRound) raceToCreate(random *rand.Rand, n int) {
	name, exclusive := fmt.Sprint("tmp/race", n), random.IntN(3) == 0
	var expected []unix.Errno
	if exclusive {
		expected = append(expected, unix.EEXIST)
	}
	create := func(who string, h *stallHost) *madeCall {
		return r.call(who, h, callRequest{Verb: callCreate, Path: r.path(h, racesUser, name), Text: name, Exclusive: exclusive}, expected...)
	}
	var far *madeCall
	var racer sync.WaitGroup
	racer.Go(func() { far = create("racer0", r.stalled) })
	time.Sleep(time.Duration(random.Int64N(int64(2 * r.plan.roundTrip))))
	near := create("racer1", r.other)
	racer.Wait()
	if near.succeeded() {
		r.wantEffects(near)
	} else {
		r.wantEffects(far)
	}
	if far.succeeded() && near.succeeded() && (exclusive || far.result.Ino != near.result.Ino) {
		r.judge(func() { r.violated(wrongResult, "both hosts have created the file:\n\t%v\n\t%v", far, near) })
	}
}

// raceWithFolder delivers into a new folder while either host renames it, or its owner closes the home.
func (r *stallRound) raceWithFolder(random *rand.Rand, n int) {
	name, h := fmt.Sprint("folder", n), r.hosts[random.IntN(2)]
	folder := r.path(r.stalled, foldersUser, name)
	tmp, fresh := fmt.Sprint(folder, "/tmp/filed", n), fmt.Sprint(folder, "/new/filed", n)
	var setup []*madeCall
	for _, q := range []callRequest{
		{Verb: callChmod, Path: r.stalled.home(foldersUser), Mode: 0o700},
		{Verb: callMkdir, Path: folder}, {Verb: callMkdir, Path: folder + "/tmp"}, {Verb: callMkdir, Path: folder + "/new"},
		r.newFile(tmp, random),
	} {
		c := r.call("agent", r.stalled, q, unix.EACCES)
		if setup = append(setup, c); c.result.Errno == unix.EACCES { // the chmod was lost
			r.judge(func() { r.failed(r.stalled, lostChange, c.String()) })
		}
		if !c.succeeded() {
			return
		}
	}
	above, expected := callRequest{Verb: callChmod, Path: h.home(foldersUser)}, unix.EACCES
	if from := r.path(h, foldersUser, name); random.IntN(2) == 0 {
		above, expected = callRequest{Verb: callRename, Path: from, To: from + ":renamed"}, unix.ENOENT
	}
	restarts := r.stalled.stats(r.t).Restarts
	var delivery *madeCall
	var agent sync.WaitGroup
	agent.Go(func() {
		delivery = r.call("agent", r.stalled, callRequest{Verb: callRename, Path: tmp, To: fresh}, expected)
	})
	time.Sleep(time.Duration(random.Int64N(int64(r.plan.roundTrip))))
	change := r.call("panel", h, above)
	agent.Wait()
	delivery.raced = change.result.Began.Before(delivery.result.Ended) && r.stalled.stats(r.t).Restarts > restarts
	r.wantEffects(setup[len(setup)-1], delivery)
	if above.Verb == callRename {
		r.wantEffects(setup[1], change)
	}
}

package main

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
)

func TestArrange(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	for _, c := range []struct{ in, want []string }{
		{[]string{"p"}, []string{"p"}},
		{[]string{"p", "up", "M", "--data", "D"}, []string{"p", "up", "--data", "D", "--", "M"}},
		{[]string{"p", "up", "M", "--data=D", "--dirsync", "X"}, []string{"p", "up", "--data=D", "--dirsync", "--", "M", "X"}},
		{[]string{"p", "up", "--", "-M", "--data"}, []string{"p", "up", "--", "-M", "--data"}},
		{[]string{"p", "up", "M", "--data"}, []string{"p", "up", "--data"}},
		{[]string{"/sbin/mount.pillarbox", "S", "M", "-o", "rw"}, []string{"/sbin/mount.pillarbox", "mount", "-o", "rw", "--", "S", "M"}},
	} {
		if got := arrange(app, c.in); !slices.Equal(got, c.want) {
			t.Errorf("%q: %q, want %q", c.in, got, c.want)
		}
	}
}

func TestMountOptions(t *testing.T) {
	o, err := parsed("-o", "ro,dirsync,_netdev,x-systemd.automount,noexec,suid,nosuid,volume_depth=3,data=pillarbox:/srv")
	if err != nil {
		t.Fatal(err)
	}
	if !o.ReadOnly || !o.Stack.DirSync || !o.NoExec || o.Suid || o.VolumeDepth != 3 || o.Data != "/srv" {
		t.Errorf("%+v", o)
	}
	if o, err = parsed("-o", "data=,conf=/etc/c,timeout=10s,suid=on,dev,dev=off"); err != nil || !o.Suid || o.Dev || o.Stack.Timeout != 10*time.Second {
		t.Errorf("%+v: %v", o, err)
	}
	for _, bad := range []string{"nope=1", "suid=yes", "volume_depth=x", "volume_depth=0", "timeout=10", "timeout=1ms", "cache-memory=31MiB", "cache-memory=lots", "cache-memory=0"} {
		if _, err := parsed("-o", bad); exitCode(err) != exitUsage {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// TestPackAfter: small mail is packed unless it is said otherwise where a disk cache keeps
// what is read of it, also by way of 'mount', which starts 'up' with the same options.
func TestPackAfter(t *testing.T) {
	pool, cache := []string{"--key-file", "/keys", "--pool", "cloud=/cloud.json"}, []string{"--cache-dir", "/cache"}
	for _, c := range []struct {
		args []string
		want time.Duration
		bad  bool
	}{
		{args: nil},
		{args: cache},
		{args: pool},
		{args: slices.Concat(pool, cache), want: 720 * time.Hour},
		{args: slices.Concat(pool, cache, []string{"--pack-after", "off"})},
		{args: slices.Concat(pool, cache, []string{"-o", "pack-after=off"})},
		{args: slices.Concat(pool, cache, []string{"-o", "pack-after=OFF"})},
		{args: slices.Concat(pool, []string{"--pack-after", "1h"}), want: time.Hour},
		{args: slices.Concat(pool, []string{"-o", "pack-after=1h"}), want: time.Hour},
		{args: slices.Concat(pool, []string{"--pack-after", "1ms"}), bad: true},
		{args: slices.Concat(cache, []string{"--pack-after", "1h"}), bad: true},
	} {
		opt, err := parsed(c.args...)
		if exitCode(err) == exitUsage != c.bad || !c.bad && opt.PackAfter != c.want {
			t.Errorf("%v: %+v, %v", c.args, opt, err)
		}
		if c.bad {
			continue
		}
		args := opt.args()[3:]
		if opt, err := parsed(args...); err != nil || opt.PackAfter != c.want {
			t.Errorf("%v, again with %v: %v, %v", c.args, args, opt.PackAfter, err)
		}
	}
}

// parsed are the options of up in a store of one host.
func parsed(args ...string) (opt *upOptions, err error) {
	options := mountOptions(&cli.StringFlag{Name: "log-file"})
	app := &cli.App{Commands: []*cli.Command{{Name: "up", Flags: append(flagsOf(options), optionListFlag()), Action: func(c *cli.Context) (err error) {
		opt, err = parseUp(c, options)
		return err
	}}}, ExitErrHandler: func(*cli.Context, error) {}}
	err = app.Run(slices.Concat([]string{"p", "up", "--data", "/data"}, args, []string{"/mnt"}))
	return opt, err
}

// TestEncryptedForThePool: who has mail go outside need not say that it is to be encrypted, for no other does; also by way of
// 'mount', which starts 'up' with the same options.
func TestEncryptedForThePool(t *testing.T) {
	keys, pool := []string{"--key-file", "/keys"}, []string{"--pool", "cloud=/cloud.json"}
	for _, c := range []struct {
		args []string
		want bool
	}{
		{keys, false},
		{slices.Concat(keys, []string{"--encrypt"}), true},
		{slices.Concat(keys, pool), true},
		{slices.Concat(keys, pool, []string{"--encrypt=false"}), false},
	} {
		opt, err := parsed(c.args...)
		if err != nil || opt.Encrypt != c.want {
			t.Errorf("%v: %v, %v", c.args, opt.Encrypt, err)
		}
		args := opt.args()
		if again, err := parsed(args[3:]...); err != nil || again.Encrypt != c.want {
			t.Errorf("%v, again with %v: %v, %v", c.args, args, again.Encrypt, err)
		}
	}
}

package main

import (
	"reflect"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// Every option reaches the background process, whether it was a flag or came after -o.
func TestOptionsReachBackgroundProcess(t *testing.T) {
	values := map[string]string{
		"data": "/other", "db-dir": "/fast", "osd-memory": "512MiB", "volume-depth": "3", "key-file": "/k2", "pool": "b=/b.json", "cache-dir": "/c2", "cache-size": "1GiB",
		"cache-free": "2GiB", "cache-ahead": "0", "cache-memory": "64MiB", "s3": "off", "s3-domain": "s3.example.org", "s3-region": "eu",
		"s3-access-log": "/log", "s3-tls-cert": "/cert2", "s3-tls-key": "/key2", "s3-lifecycle-day": "1s", "durability": "remote",
		"backlog": "1GiB", "ship": "a", "pack-after": "1h", "retention": "7d", "metrics": "127.0.0.1:1", "metrics-config": "/web.yml",
		"ship-bodies": "off", "pprof": "127.0.0.1:2", "log-format": "json", "log-file": "/l", "context": `"u:r:t:s0:c1,c2"`,
	}
	base := strings.Fields("--key-file /k --pool a=/a.json --encrypt=false --cache-dir /c --s3-tls-cert /cert --s3-tls-key /key --metrics 127.0.0.1:3")
	parse := func(args ...string) (*upOptions, []string) {
		t.Helper()
		o, err := parsed(args...)
		if err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		again := o.args()[1:]
		o.given = nil
		return o, again
	}
	plain, _ := parse(base...)
	for _, p := range mountOptions(&cli.StringFlag{Name: "log-file"}) {
		name := p.key()
		if name == "conf" || name == "timeout" { // for clusters; see TestMountOptions
			continue
		}
		base := base
		if name == "metrics" { // as a flag, it wins over -o
			base = base[: len(base)-2 : len(base)-2]
		}
		item := strings.TrimSuffix(name+"="+values[name], "=")
		want, child := parse(append(base, "-o", strings.ReplaceAll(name, "-", "_")+item[len(name):])...)
		if got, _ := parse(child...); !reflect.DeepEqual(got, want) {
			t.Errorf("-o %s: the background process gets %+v, want %+v", item, got, want)
		}
		if p.flag == nil {
			continue
		}
		if got, _ := parse(append(base, "--"+item)...); !reflect.DeepEqual(got, want) || reflect.DeepEqual(got, plain) {
			t.Errorf("--%s has no effect, or another one than -o: %+v", item, got)
		}
	}
}

func TestOptionPrecedence(t *testing.T) {
	o, err := parsed("--metrics", "127.0.0.1:1", "--s3-region", "flag", "-o", "metrics=127.0.0.1:2,s3-region=list")
	if err != nil || o.Metrics.Addr != "127.0.0.1:1" || o.S3.Region != "list" {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestPathOptionsBecomeAbsolute(t *testing.T) {
	t.Chdir("/")
	var got []string
	for _, p := range allMountOptions() {
		if value := (setting{&p, "a=b"}).absolute(); value != "a=b" {
			got = append(got, p.key()+":"+value)
		}
	}
	want := "data:/a=b conf:/a=b key-file:/a=b pool:a=/b db-dir:/a=b cache-dir:/a=b s3-access-log:/a=b s3-tls-cert:/a=b s3-tls-key:/a=b metrics-config:/a=b"
	if strings.Join(got, " ") != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

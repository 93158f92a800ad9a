package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/settings"
)

func settingsFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "pillarbox.toml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// runWithSettings runs a command line with --settings, with inspect in place of the command's action.
func runWithSettings(t *testing.T, table string, cmd *cli.Command, text, args string, inspect cli.ActionFunc) {
	t.Helper()
	cmd.Action = inspect
	app := &cli.App{Commands: []*cli.Command{withSettings(table, cmd)}, Writer: io.Discard, ExitErrHandler: func(*cli.Context, error) {}}
	line := append([]string{"pillarbox", cmd.Name, "--settings", settingsFile(t, text)}, strings.Fields(args)...)
	if err := app.Run(arrange(app, line)); err != nil {
		t.Errorf("%s: %v", args, err)
	}
}

func TestCommandLineOverridesMountSettings(t *testing.T) {
	const text = `[mount]
mountpoint = "/mnt"
data = "/data"
key-file = "/keys"
pool = ["a=/a", "b=/b"]
metrics = "127.0.0.1:1"
dirsync = true
options = "ro,s3_region=file,s3-domain=file.example"
`
	const fromFile = "/mnt data=/data conf= pools=[a b] 127.0.0.1:1 dirsync=true ro=true file [file.example]"
	for args, change := range map[string][]string{
		"":                             {},
		"/other":                       {"/mnt", "/other"},
		"--data /d":                    {"/data", "/d"},
		"--conf /c":                    {"data=/data conf=", "data= conf=/c"},
		"-o conf=/c":                   {"data=/data conf=", "data= conf=/c"},
		"pillarbox:/d /other":          {"/mnt data=/data", "/other data=/d"},
		"--pool c=/c":                  {"[a b]", "[c]"},
		"-o pool=c=/c":                 {"[a b]", "[c]"},
		"-o metrics=127.0.0.1:2":       {":1", ":2"},
		"--metrics=":                   {"127.0.0.1:1", ""},
		"--dirsync=false":              {"dirsync=true", "dirsync=false"},
		"-o rw":                        {"ro=true", "ro=false"},
		"--s3-region flag":             {" file ", " flag "},
		"--s3-domain x --s3-domain y ": {"[file.example]", "[x y]"},
	} {
		got := ""
		runWithSettings(t, mountTable, mountCommand(), text, args, func(c *cli.Context) error {
			o, err := parseUp(c, allMountOptions())
			if err == nil {
				got = fmt.Sprintf("%s data=%s conf=%s pools=%v %s dirsync=%v ro=%v %s %v", o.Point, o.Data, o.Conf,
					slices.Sorted(maps.Keys(o.Stack.Pools)), o.Metrics.Addr, o.Stack.DirSync, o.ReadOnly, o.S3.Region, o.S3.Domains)
			}
			return err
		})
		if want := strings.NewReplacer(change...).Replace(fromFile); got != want {
			t.Errorf("%q:\n got %s\nwant %s", args, got, want)
		}
	}
}

func TestInstanceAndEnvironmentPrecedence(t *testing.T) {
	const text = "[osd]\nrack = 'r'\nweight = 1\nleftover-after = '2h'\n[osd.a]\nweight = 2.5\n[s3]\nconf = '/file'"
	for args, want := range map[string]string{"": "r 1 2h0m0s", "--instance a": "r 2.5 2h0m0s", "--instance a --weight 3": "r 3 2h0m0s"} {
		runWithSettings(t, "osd", osdCommand(), text, args, func(c *cli.Context) error {
			if got := fmt.Sprintf("%s %v %v", c.String("rack"), c.Float64("weight"), c.Duration("leftover-after")); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		})
	}
	t.Setenv("PILLARBOX_CONF", "/env")
	runWithSettings(t, "s3", s3Command(), text, "", func(c *cli.Context) error {
		if c.String("conf") != "/env" {
			return fmt.Errorf("conf is %s", c.String("conf"))
		}
		return nil
	})
}

// Each case puts a bad line into a table that is otherwise complete.
func TestBadSettingsNameTheirLine(t *testing.T) {
	dir := t.TempDir()
	complete := map[string][]string{
		"mount": {"mountpoint = 'DIR/missing'", "data = 'DIR/store'", "cache-dir = 'DIR/cache'", "key-file = 'DIR/k'", "pool = ['p=DIR/p']"},
		"mon":   {"data = 'DIR/mon'"},
		"osd":   {"data = 'DIR/osd'"},
		"s3":    {"conf = 'DIR/s3'"},
		"ship":  {"conf = 'DIR/ship-conf'", "data = 'DIR/ship'", "key-file = 'DIR/k'", "pool = ['p=DIR/p']"},

		"backup":    {"data = 'DIR/store'", "key-file = 'DIR/k'", "to = 'DIR/to'"},
		"dashboard": {"mountpoint = 'DIR/missing'"},
	}
	bad := map[string][]string{
		"mount": {
			"mountpoint = 'mail'", "data = '~/store'", "volume-depth = 0", "pool = ['p']", "pool = ['p=file']", "cache-size = 'big'", "cache-size = '1KiB'",
			"cache-size = 10", "cache-free = 'x'", "cache-ahead = 'x'", "cache-memory = '1MiB'", "s3 = 'x'", "s3 = false", "s3-tls-cert = '/c'",
			"durability = 'x'", "backlog = 'x'", "ship = 'x'", "retention = 'x'", "pack-after = 'x'", "metrics = 'x'", "pprof = 'x'", "log-format = 'x'",
			"options = 'encrypt=maybe'", "options = 'ro=0'",
			"options = 'x'", "options = 'timeout=1'", "options = 'remount'", "options = 'key_file=k'", "options = 'cache_size=x'", "o = 'ro'", "ready-fd = 3",
		},
		"mon":  {"token = 'x'", "alone = true", "restored = true", "out-after = '10'", "metrics = 'x'", "pprof = 'x'", "token-file = 'DIR/none'", "settings = '/x'"},
		"osd":  {"token = 'x'", "lost = [1]", "restored = true", "class = 'x'", "leftover-after = '1ms'", "weight = '1'", "token-file = '/dev/null'", "instance = 'a'"},
		"s3":   {"addr = 'x'", "s3-tls-key = '/k'", "metrics = 'x'", "log-format = 'x'"},
		"ship": {"pack-after = 'x'", "retention = 'x'", "ship = 'x'"},

		"backup":    {"to = 'backups'", "retention = 'x'", "work-dir = 'DIR/work'", "pool = ['p']", "max-age = '1d'"},
		"dashboard": {"mountpoint = 'mail'", "addr = 'x'", "addr = '0.0.0.0:7490'", "tls-key = '/k'", "interval = '1ms'", "state-dir = 'x'", "log-format = 'x'"},
	}
	for _, table := range settingsTables() {
		for _, line := range bad[table.name] {
			key := strings.Fields(line)[0]
			rest := slices.DeleteFunc(slices.Clone(complete[table.name]), func(l string) bool { return strings.HasPrefix(l, key+" ") })
			name := settingsFile(t, strings.ReplaceAll("["+table.name+"]\n"+line+"\n"+strings.Join(rest, "\n"), "DIR", dir))
			if got := outputOf(t, exitUsage, table.command().Name+" --settings "+name); !strings.HasPrefix(got, "pillarbox: "+name+":2: ") {
				t.Errorf("[%s] %s: %s", table.name, line, got)
			}
			if key == "token-file" { // read at the first start only
				continue
			}
			if got := outputOf(t, exitUsage, "settings check "+name); !strings.HasPrefix(got, "pillarbox: "+name+":2: ") {
				t.Errorf("settings check of [%s] %s: %s", table.name, line, got)
			}
		}
	}
}

func TestSettingsUsageErrors(t *testing.T) {
	old := t.TempDir()
	if err := os.WriteFile(filepath.Join(old, "store.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	file := settingsFile(t, "[mount]\ndata = '"+old+"/store'\n[osd.a]")
	for line, want := range map[string]string{
		"osd --instance a":                                          "--instance needs a NAME and --settings",
		"osd --instance= --settings " + file:                        "--instance needs a NAME",
		"osd --instance b --settings " + file:                       "has no table [osd.b]",
		"mon --settings " + old + "/none":                           "no such file",
		"up --settings " + file:                                     "set mountpoint in [mount]",
		"up /missing --settings " + file:                            file + ":2: --data " + old + "/store would create an empty store inside",
		"up /missing --backlog x --settings " + file + " --data /d": `pillarbox: --backlog "x"`,
	} {
		if got := outputOf(t, exitUsage, line); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestShippedSettingsAreValid(t *testing.T) {
	const name = "../../deploy/pillarbox.toml"
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	// This machine may have a store at the default paths.
	outputOf(t, exitOK, "settings check "+settingsFile(t, strings.ReplaceAll(string(text), "/var/lib", t.TempDir())))
	uncommented := regexp.MustCompile(`(?m)^#([a-z\[])`).ReplaceAll(text, []byte("$1"))
	if _, err := settings.Parse(name, uncommented, settingsSchema()); err != nil {
		t.Error(err)
	}
}

// A flag of another type needs a case in settingsKey.
func TestSettingsCoverFlagTypes(t *testing.T) {
	for _, table := range settingsTables() {
		for _, f := range table.command().VisibleFlags() {
			switch f.(type) {
			case *cli.StringFlag, *cli.BoolFlag, *cli.IntFlag, *cli.Float64Flag, *cli.StringSliceFlag, *cli.DurationFlag:
			default:
				if refusedKeys[f.Names()[0]] == "" {
					t.Errorf("[%s] %s has the unsupported type %T", table.name, f.Names()[0], f)
				}
			}
		}
	}
}

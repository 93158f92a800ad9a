package suite

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeepNamed(t *testing.T) {
	a, b := &testPackage{path: "pillarbox/a"}, &testPackage{path: "pillarbox/b"}
	tests := []test{{pkg: b, name: "TestOne"}, {pkg: a, name: "TestOne"}, {pkg: a, name: "TestTwo"}, {pkg: a, name: "TestThree"}}
	named, err := parseNamed("# A comment\n\n./a TestThree  A feature\n./a TestOne\n")
	if err != nil {
		t.Fatal(err)
	}
	kept, err := keepNamed(tests, named)
	if want := "[pillarbox/a TestThree pillarbox/a TestOne pillarbox/b TestOne]"; err != nil || fmt.Sprint(kept) != want {
		t.Fatalf("kept %v, %v; want %s", kept, err, want)
	}
	if !kept[0].required || kept[2].required {
		t.Error("only named tests must be required")
	}
	if _, err := keepNamed(tests, []namedTest{{dir: "./b", name: "TestTwo"}}); err == nil {
		t.Error("a missing test is accepted")
	}
}

func FuzzParseNamed(f *testing.F) {
	f.Add("# A comment\r\n./a TestOne A feature\r\n")
	f.Add("./a\n")
	f.Fuzz(func(t *testing.T, text string) {
		named, _ := parseNamed(text)
		for _, n := range named {
			if n.name == "" || strings.HasPrefix(n.dir, "#") {
				t.Errorf("parsed %q", n)
			}
		}
	})
}

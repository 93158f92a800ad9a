package adminapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// unaudited lists the POST routes that need no audit entry. A GET route must not change anything.
var unaudited = map[string]string{
	"Where": "readOnly", "Top": "readOnly", "GetQuota": "readOnly", "ListQuotas": "readOnly", "Usage": "readOnly", "ListTrash": "readOnly",
	"StatTrashed": "readOnly", "HealthCodes": "readOnly", "PathOfDir": "readOnly", "QuotasOfDir": "readOnly", "ReadTrashed": "readOnly", "SeekTrashed": "readOnly",
	"WasRestored": "readOnly", "WhyNotWriter": "readOnly", "DescribeDirectories": "readOnly",

	"Drop": "maintenance", "Warmup": "maintenance", "Convert": "maintenance", "Backup": "maintenance",
	"Scrub": "maintenance", "Rewrapped": "maintenance", "TrackDevice": "maintenance", "Verified": "maintenance",

	"RefreshAncestors": "maintenance", // the monitors record the rule that follows
	"AssignKeys":       "maintenance", // 'key encrypt' records the rule that it follows
}

// declaration is a route as it is written in the source.
type declaration struct{ name, text, method, effect string }

func declarations(t *testing.T) (all []declaration) {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		var d declaration
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				d = declaration{name: n.Name.Name}
			case *ast.ValueSpec:
				if d = (declaration{name: n.Names[0].Name}); len(n.Values) > 0 {
					d.text = types.ExprString(n.Values[0])
				}
			case *ast.CompositeLit:
				if id, ok := n.Type.(*ast.Ident); !ok || id.Name != "endpoint" {
					break
				}
				if len(n.Elts) != 3 {
					t.Fatalf("%s does not declare its effect", d.name)
				}
				d.method, d.effect = types.ExprString(n.Elts[0]), types.ExprString(n.Elts[2])
				all = append(all, d)
			}
			return true
		})
	}
	return all
}

func TestChangingRoutesAreAudited(t *testing.T) {
	exempt := 0
	for _, d := range declarations(t) {
		switch {
		case d.method == "http.MethodGet":
			if d.effect != "readOnly" {
				t.Errorf("%s is a GET route with the effect %s", d.name, d.effect)
			}
		case unaudited[d.name] == d.effect:
			exempt++
		case strings.HasPrefix(d.effect, "auditedByServer(audit."):
			if !strings.HasPrefix(d.text, "Change[") {
				t.Errorf("%s must be a Change, or the server does not record it", d.name)
			}
		case d.effect != "auditedByMonitor" && !strings.HasPrefix(d.effect, "auditedByCaller(audit."):
			t.Errorf("%s has no audit entry: its effect is %s", d.name, d.effect)
		}
	}
	if exempt != len(unaudited) {
		t.Errorf("found %d of the %d routes that need no audit entry", exempt, len(unaudited))
	}
}

func post[Req, Res any](t *testing.T, s *Server, c Change[Req, Res], req Req) Failure {
	t.Helper()
	body, err := json.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), c.method, c.path, bytes.NewReader(body)))
	var res Result[Res]
	if err := json.Unmarshal(w.Body.Bytes(), &res); err != nil {
		t.Fatalf("response %q: %v", w.Body, err)
	}
	return res.Failure
}

func TestChangeIsRecordedAsDeclared(t *testing.T) {
	for _, failure := range []error{nil, errors.New("no account")} {
		var entries []AuditRequest
		s, record := NewServer(slog.New(slog.DiscardHandler)), func(_ context.Context, e AuditRequest) { entries = append(entries, e) }
		SetQuota.Serve(s, record, func(context.Context, QuotaChange) (quota.Entry, error) { return quota.Entry{}, failure })
		EmptyTrash.Serve(s, record, func(context.Context, objstore.EmptyTrash) (None, error) { return None{}, failure })
		limit := uint64(5)
		whole := post(t, s, SetQuota, QuotaChange{Dir: quota.Dir{Path: "/a b"}, Bytes: &limit, Files: &limit})
		part := post(t, s, EmptyTrash, objstore.EmptyTrash{}) // its caller records it
		want := AuditRequest{`quota set "/a b" 5 --files=5`, monapi.AuditDone}
		if failure != nil {
			want.Result = monapi.AuditFailed
		}
		if (whole.Err() == nil) != (failure == nil) || (part.Err() == nil) != (failure == nil) || !slices.Equal(entries, []AuditRequest{want}) {
			t.Errorf("errors %v and %v, audit entries %v, want %v", whole.Err(), part.Err(), entries, want)
		}
	}
}

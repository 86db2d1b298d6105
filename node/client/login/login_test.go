package login

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

type countedVisit struct{ open *atomic.Int32 }

func (countedVisit) Dial(context.Context) (net.Conn, error) { return nil, net.ErrClosed }
func (v countedVisit) Close() error                         { v.open.Add(-1); return nil }

func TestSearch(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		addresses, want string
		took            time.Duration
	}{
		{"well silent", "well", 0},
		{"silent well", "well", dialStaggerDelay},
		{"slow well", "well", dialStaggerDelay},
		{"refused well", "well", 0},
		{"cut silent slow well", "well", 0},
		{"cut-knowing", "well", 0},
		{"cut silent", "cut", minWaitForLeader},
		{"cut cut-too", "cut", 0},
		{"silent refused", "", 5 * time.Second},
		{"", "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var endpoints []mesh.Endpoint
			for address := range strings.FieldsSeq(tc.addresses) {
				endpoints = append(endpoints, mesh.Endpoint{Address: address})
			}
			open, began, got := new(atomic.Int32), time.Now(), ""
			m, err := dialManagersInParallel(t.Context(), endpoints, func(_ context.Context, at mesh.Endpoint) (*managerConn, error) {
				<-time.After(map[string]time.Duration{"silent": 5 * time.Second, "slow": 3 * time.Second}[at.Address])
				m := &managerConn{visit: countedVisit{open}, address: at.Address, hasLeader: !strings.HasPrefix(at.Address, "cut")}
				switch at.Address {
				case "silent", "refused":
					return nil, mesh.ErrUnreachable
				case "cut-knowing":
					m.entrance.Managers = []api.Entry{{Address: "well"}}
				}
				open.Add(1)
				return m, nil
			})
			if err == nil {
				got = m.address
			}
			took := time.Since(began)
			m.close()
			<-time.After(time.Minute)
			if got != tc.want || took != tc.took || open.Load() != 0 {
				t.Errorf("%+v: got %q after %v, and %d stay open", tc, got, took, open.Load())
			}
		})
	}
}

var must = testkit.Check

// store gives ann a login to a new cluster, and returns a token of that.
func store(t *testing.T, c Contexts, name string) mesh.Token {
	t.Helper()
	ca, err := mesh.NewCA(name)
	must(t, err)
	must(t, os.MkdirAll(c.contextDir(name), 0o700))
	must(t, storedLogin{Cluster: name, Name: "ann", CA: ca.Cert.Raw}.write(c.contextDir(name)))
	return mesh.Token{CAFingerprint: ca.Fingerprint()}
}

func TestNoLoginIsReplaced(t *testing.T) {
	t.Parallel()
	c := Contexts(t.TempDir())
	first, second := store(t, c, "default"), store(t, c, "n1")
	for _, tc := range []struct {
		wanted, person, addr string
		token                mesh.Token
		want                 string // "": refused
	}{
		{"", "ann", "n9:1", first, "default"},
		{"", "ann", "n9:1", second, "n1"},
		{"", "bob", "n1:1", second, "n1-2"},
		{"", "ann", "Lab.example:1", mesh.Token{}, "lab-example"},
		{"", "ann", "[::1]:1", mesh.Token{}, "cluster"},
		{"n1", "ann", "n1:1", second, "n1"},
		{"n1", "ann", "n1:1", first, ""},
		{"n1", "bob", "n1:1", second, ""},
		{"..", "ann", "n1:1", first, ""},
	} {
		if got, err := c.chooseContextName(tc.wanted, tc.person, tc.addr, tc.token); (err != nil) != (tc.want == "") || err == nil && got != tc.want {
			t.Errorf("%s@%s as %q: got %q, %v; want %q", tc.person, tc.addr, tc.wanted, got, err, tc.want)
		}
	}
}

func TestContexts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if _, err := Open(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a login: %v", err)
	}
	const released = `{"cluster": "c", "managers": [{"id": "a", "address": "n1:7878"}], "name": "ann", "asked": "2026-12-29T10:00:00Z"}`
	must(t, os.WriteFile(filepath.Join(dir, "login.json"), []byte(released), 0o600))
	c := Contexts(dir)
	store(t, c, "lab")
	before, err := Open(dir)
	must(t, err)
	if c.Rename("default", "lab") == nil {
		t.Error("a rename replaced a login")
	}
	must(t, c.Rename("default", "prod"))
	after, err := Open(dir)
	must(t, err)
	if after.Context() != "prod" || after.id.ID != before.id.ID || !after.file.hasManager("a") {
		t.Errorf("after the rename: %s, %+v", after, after.file)
	}
	before.saveClusterInfo(api.Entrance{Cluster: "c", Name: "ann", Managers: []api.Entry{{ID: "b"}}}, nil) // as ui would
	must(t, c.Remove("prod"))
	if _, err := Open(dir); api.CodeOf(err) != api.CodeUsage || !slices.Equal(c.Names(), []string{"lab"}) {
		t.Errorf("without the current context: %v, %v", c.Names(), err)
	}
}

func TestLearning(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := t.TempDir()
	store(t, Contexts(dir), "default")
	opened := func(want ...mesh.Endpoint) *Login {
		t.Helper()
		l, err := Open(dir)
		if must(t, err); !slices.Equal(l.file.managerEndpoints(), want) {
			t.Errorf("got %v, want %v", l.file.managerEndpoints(), want)
		}
		return l
	}
	l := opened()
	e := l.Person()
	e.Managers = []api.Entry{{ID: "a", Address: "private"}}
	l.saveClusterInfo(e, map[string]string{"a": "public", "worker": "edge"})
	stored := []mesh.Endpoint{{Address: "private"}, {Address: "public"}}
	opened(stored...)

	l.file.Managers, l.file.Asked = []api.Entry{{Address: "cached"}}, l.file.Asked.Add(time.Second)
	must(t, l.writeCache())
	opened(mesh.Endpoint{Address: "cached"})
	path, _ := l.loginCachePath()
	b, _ := os.ReadFile(path)
	must(t, os.WriteFile(path, []byte(strings.Replace(string(b), "cached", "edited", 1)), 0o600))
	opened(stored...)
}

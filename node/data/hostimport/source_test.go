package hostimport

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestOnlyWhatContainersMayReadIsImported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.Check(t, os.MkdirAll(dir+"/app/open", 0o755), os.WriteFile(dir+"/app/open/file", nil, 0o644), os.WriteFile(dir+"/app/key", nil, 0o600),
		os.WriteFile(dir+"/outside", nil, 0o644), os.Symlink(dir, dir+"/app/link"))
	paths, owners := rights.Allowed{Paths: []string{dir + "/app"}}, rights.Allowed{Owners: []string{dir + "/app"}}
	for _, c := range []struct {
		allowed    rights.Allowed
		path, code string
	}{
		{paths, "/app/open", ""}, {paths, "/app/open/file", ""}, {owners, "/app", ""}, {owners, "/app/key", ""},
		{rights.Allowed{}, "/app/open", api.CodeDenied}, {paths, "/app", api.CodeDenied}, {paths, "/app/key", api.CodeDenied}, {owners, "/outside", api.CodeDenied},
		{owners, "/app/link/outside", api.CodeFailed}, {owners, "/app/../outside", api.CodeFailed},
	} {
		r := Reader{Name: "n1", Allowed: func() rights.Allowed { return c.allowed }, State: func() *state.State { return new(state.State) }}
		req := Request{System: "shop", Path: dir + c.path}
		found, _ := r.Survey(t.Context(), req)
		if req.Source = found.Source; api.CodeOf(r.WriteTar(t.Context(), io.Discard, req)) != c.code {
			t.Errorf("%s with %+v: %v", c.path, c.allowed, r.WriteTar(t.Context(), io.Discard, req))
		}
	}
}

func TestFilesGetTheOwnersThatContainersSaw(t *testing.T) {
	t.Parallel()
	const service, stranger = 61001, 61002
	o := &owners{mainUsers: map[int]func() (hostpath.IDs, error){service: func() (hostpath.IDs, error) { return hostpath.IDs{UID: 33, GID: 34}, nil }}}
	for id, want := range map[int]string{service: "33:34", oci.UsualRange(service) + 999: "999:999", oci.UsualRange(stranger) + 999: "private", stranger: "private"} {
		h := &tar.Header{Typeflag: tar.TypeReg, Uid: id, Gid: id, Mode: 0o600}
		got := "private"
		if err := o.admit(h); !errors.Is(err, errPrivate) {
			got = fmt.Sprint(h.Uid, ":", h.Gid)
		}
		if got != want {
			t.Errorf("a file of %d is %s, want %s", id, got, want)
		}
	}
}

package nix

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/storepath"
)

const (
	lib = "00000000000000000000000000000000-lib"
	app = storepath.Dir + "/11111111111111111111111111111111-app"
)

func TestLinks(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]struct{ inClosure, inFiles string }{
		"/nix/store/" + lib + "/sub":  {"../" + lib + "/sub", ""},
		"../" + lib + "/sub":          {"../" + lib + "/sub", ""},
		"../" + lib + "/alias/..":     {"../" + lib + "/sub", ""},
		"/etc/passwd":                 {"../.root/etc/passwd", "leads out"},
		"../../../etc/passwd":         {"../.root/etc/passwd", "leads out"},
		"/nix/store/" + lib + "/gone": {"../" + lib + "/gone", "is not in the Nix store"},
		"link":                        {"link", "too many levels"},
	} {
		s := Store{t.TempDir()}
		other := s.localPath(path.Join(storepath.Dir, lib))
		made := errors.Join(os.MkdirAll(s.localPath(app), 0o755), os.MkdirAll(other+"/sub/deep", 0o755), os.Symlink("sub/deep", other+"/alias"), os.Symlink(target, s.localPath(app+"/link")))
		d, err := s.listDir(app, false)
		testkit.Check(t, made, err)
		if got, err := d.Readlink("link"); got != want.inClosure {
			t.Errorf("%s becomes %s, %v", target, got, err)
		}
		var info fs.FileInfo
		files, err := s.Files(app)
		if err == nil {
			info, err = files.Lstat("link")
		}
		if (err == nil) != (want.inFiles == "") || err == nil && !info.IsDir() || err != nil && !strings.Contains(err.Error(), want.inFiles) {
			t.Errorf("%s without a closure: %v, %v", target, info, err)
		}
	}
}

package pgserver

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestOnlyTrustInTheOwnMachineIsDropped(t *testing.T) {
	const kept = "host all all 127.0.0.1/32 md5 # not trust\nhost all app 10.0.0.0/8 trust\nhost all all all scram-sha-256\n"
	const dropped = "# a comment\nhost all all 127.0.0.1/32 trust\nhost replication all ::1/128\ttrust\nhostnossl all all 127.0.0.1 255.0.0.0 \\\n trust\nhost all all \"localhost\" trust#\n"
	if got := withoutLocalTrust(dropped + kept); got != kept {
		t.Errorf("it keeps:\n%s", got)
	}
}

func TestDataInAVolume(t *testing.T) {
	s := Server{image: &serverImage{Image: &process.Image{}, dataPath: "18/docker"}}
	for want, files := range map[string]fstest.MapFS{
		"18/docker <nil>":              {"18/docker/PG_VERSION": {}, ".psql_history": {}, "data": {Mode: fs.ModeSymlink, Data: []byte(".")}},
		"17/docker/PG_VERSION":         {"18/docker/PG_VERSION": {}, "17/docker/PG_VERSION": {}},
		"a symbolic link in its place": {".real/docker/PG_VERSION": {}, "18": {Mode: fs.ModeSymlink, Data: []byte(".real")}},
	} {
		dir := t.TempDir()
		testkit.Check(t, os.CopyFS(dir, files))
		if got := fmt.Sprintln(s.findDataDir(dir)); !strings.Contains(got, want) {
			t.Errorf("no %q in %s", want, got)
		}
	}
}

package pgserver

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

// replicaFiles returns a standby whose data are only the files that make them a replica's.
func replicaFiles(t *testing.T) (*rig, Standby) {
	r, s := &rig{t: t}, Standby{Layout: Layout(t.TempDir())}
	r.must(s.MakeDirs(), os.Mkdir(s.Data(), 0o700), s.WriteData(versionFile, "15"), s.WriteData(standbySignalFile, ""), s.WriteData(lineageFile, "ours"))
	return r, s
}

func TestFailedStepLeavesTheData(t *testing.T) {
	t.Parallel()
	promote := func(s Standby) error { return new(Module).beginPromotion(t.Context(), s.Server) }
	launch := func(s Standby) error { return s.prepareLaunch(nil) }
	for obstacle, work := range map[string]func(Standby) error{
		"live/recovery.signal":       Standby.writeRecoverySignalFile,
		"conf/" + demotionRecordFile: promote,
		"conf/" + programsFile:       launch,
		"conf/" + hbaFile:            launch,
	} {
		r, s := replicaFiles(t)
		r.must(s.WriteData(alterSystemFile, "evidence"), os.MkdirAll(filepath.Join(string(s.Layout), obstacle, "full"), 0o700))
		r.refused(work(s), filepath.Base(obstacle))
		if role, err := s.Role(); role != engine.Replica || s.Altered() == "" {
			t.Errorf("a directory at %s leaves role %d, altered %q: %v", obstacle, role, s.Altered(), err)
		}
	}
}

func TestRewindLeavesDataThatItCannotMoveAside(t *testing.T) {
	t.Parallel()
	r, s := replicaFiles(t)
	r.refused(s.moveDataDirTo(Layout(t.TempDir())), "no such file")
	if there, err := s.HasData(); !there {
		t.Errorf("the data have moved to where Replace deletes them: %v", err)
	}
}

func TestUnreadableSettingsCountAsAltered(t *testing.T) {
	t.Parallel()
	r, s := replicaFiles(t)
	if r.must(s.WriteData(alterSystemFile, strings.Repeat("#", maxSmallFileBytes+1))); s.Altered() == "" {
		t.Error("a file that is too long to read passes for an empty one")
	}
	if r.must(s.ResetAltered()); s.Altered() != "" {
		t.Error("it is still altered")
	}
}

// It is not parallel, because the limit is the process's.
func TestServerMayRunWhileNoFileOpens(t *testing.T) {
	r, s := replicaFiles(t)
	var limit syscall.Rlimit
	r.must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	r.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	blind := s.Runs()
	r.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	if !blind || s.Runs() {
		t.Errorf("Runs is %v without descriptors, and %v with them", blind, s.Runs())
	}
}

package repository

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// stepVariable makes the test binary run one step, so that it can be measured and killed as a process of its own.
const stepVariable = "ISONOMIA_TEST_REPOSITORY_STEP"

// step backs Dir up, or restores it.
type step struct {
	Server     remotetest.Server
	Ring       KeyRing
	Store, Dir string
	Restore    bool
	Streamed   bool // the chunks do not pass through Store
	UploadRate int64
}

func TestMain(m *testing.M) {
	testkit.SkipLongByDefault()
	if text := os.Getenv(stepVariable); text != "" {
		var s step
		err := json.Unmarshal([]byte(text), &s)
		if err == nil {
			err = s.run(context.Background())
		}
		if err != nil {
			panic(err)
		}
		return
	}
	m.Run()
}

func (s step) command(t testing.TB) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env, cmd.Stderr = []string{stepVariable + "=" + string(must(json.Marshal(s)))}, os.Stderr
	return cmd
}

func (s step) run(ctx context.Context) error {
	store := must(snapshotstore.Open(s.Store, snapshotstore.Options{}))
	defer store.Close()
	r := must(Open(ctx, must(remote.Open(ctx, s.Server.URL, s.Server.Login, remote.Options{UploadRate: s.UploadRate})), s.Ring, Options{}))
	if !s.Restore {
		info := must(store.PutState(ctx, s.Dir, snapshotstore.StateOptions{Key: &stateKey, Quiet: true}))
		_, err := saveTree(ctx, r, UploadOptions{Store: store}, info.Root)
		return err
	}
	b, _, err := r.Newest(ctx)
	if err = cmp.Or(err, store.UseStateKeys(stateKey)); err != nil {
		return err
	}
	root := b.Items[0].Roots[0]
	var from snapshotstore.Contents = store
	if s.Streamed {
		from, err = store.Streaming(ctx, root, []snapshotstore.Source{r.Source(testScope)}, stateKey)
	} else {
		err = r.Fetch(ctx, store, testScope, root, snapshotstore.FetchOptions{})
	}
	if err != nil {
		return err
	}
	_, err = from.RestoreState(ctx, root, s.Dir, snapshotstore.RestoreOptions{})
	return err
}

// newStep makes a repository on a server, and returns the step that backs dir up to it.
func newStep(t testing.TB, server remotetest.Server, dir string) (step, remote.Store) {
	s, rem := step{Server: server, Ring: NewKeyRing(), Store: t.TempDir(), Dir: dir}, server.Open(t, remote.Options{})
	check(t, must(Open(t.Context(), rem, s.Ring, Options{})).PublishKeys(t.Context(), newRecoveryKey().recipients(), nil))
	return s, rem
}

func (s step) restoring(t testing.TB) step {
	s.Restore, s.Store, s.Dir = true, t.TempDir(), filepath.Join(t.TempDir(), "restored")
	return s
}

func sameFiles(t testing.TB, a, b string) {
	if out, err := exec.Command("diff", "-rq", a, b).CombinedOutput(); err != nil {
		t.Fatalf("%v: %.500s", err, out)
	}
}

func TestKilledUploadResumes_Long(t *testing.T) {
	t.Parallel()
	const size = 8 << 20
	backup, rem := newStep(t, remotetest.MemoryS3(t), writeFiles(t, map[string][]byte{"f": noise(1, size)}))
	slow := backup
	slow.UploadRate = 1 << 20
	cmd := slow.command(t)
	check(t, cmd.Start())
	testkit.Await(t, 2*time.Minute, "two packs", func() string {
		if n := len(must(rem.List(t.Context(), packsDir))); n < 2 {
			return fmt.Sprint("there are ", n)
		}
		return ""
	})
	cmd.Process.Kill()
	cmd.Wait()
	restore := backup.restoring(t)
	check(t, backup.command(t).Run())
	check(t, restore.command(t).Run())
	sameFiles(t, backup.Dir, restore.Dir)
	if stored := must(listRemote(t.Context(), rem, packsDir)).bytes; stored > size+minPackBytes*3/2 { // one pack may have arrived late
		t.Errorf("%d bytes of packs", stored)
	}
}

// measure reports the time until a command's writes are on disk, its processor time and its peak memory.
func measure(b *testing.B, name string, cmd *exec.Cmd) (seconds float64) {
	syscall.Sync()
	began := time.Now()
	check(b, cmd.Run())
	syscall.Sync()
	seconds = time.Since(began).Seconds()
	b.ReportMetric(seconds, name+"-s")
	b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), name+"-cpu-s")
	b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)*1024/1e6, name+"-peak-MB")
	return seconds
}

// BenchmarkBesideRestic goes from a directory to one S3 server and back, so our times include the local snapshot
// store. ISONOMIA_BENCH_MB sets the size; the disk needs five times as much.
func BenchmarkBesideRestic(b *testing.B) {
	if _, err := exec.LookPath("restic"); err != nil {
		testkit.Missing(b, "restic is not installed")
	}
	server, dir := remotetest.SeaweedFS(b), b.TempDir()
	remotetest.WriteSample(b, dir, remotetest.SampleSize(b))
	for run := 0; b.Loop(); run++ {
		server.URL.Path = fmt.Sprint("ours", run)
		besideRestic(b, server, dir)
	}
	b.ReportMetric(0, "ns/op")
}

func besideRestic(b *testing.B, server remotetest.Server, dir string) {
	backup, rem := newStep(b, server, dir)
	theirs, home := server, b.TempDir()
	theirs.URL.Path += "-restic"
	restic := func(via remotetest.Server, args ...string) *exec.Cmd {
		cmd := exec.Command("restic", append([]string{"-q", "-r", "s3:" + via.URL.Endpoint + "/" + theirs.URL.Bucket + "/" + theirs.URL.Path}, args...)...)
		cmd.Dir, cmd.Stderr, cmd.Env = dir, os.Stderr, append([]string{"HOME=" + home, "RESTIC_PASSWORD=test"}, server.Env...)
		return cmd
	}
	compare := func(name string, ours, theirs *exec.Cmd) {
		b.ReportMetric(measure(b, name+"-restic", theirs)/measure(b, name, ours), name+"-times-as-fast")
	}
	check(b, restic(server, "init").Run())
	compare("backup", backup.command(b), restic(server, "backup", "."))
	b.ReportMetric(float64(must(listRemote(b.Context(), rem, "")).bytes)/1e6, "stored-MB")
	b.ReportMetric(float64(must(listRemote(b.Context(), theirs.Open(b, remote.Options{}), "")).bytes)/1e6, "stored-restic-MB")

	again, counter, theirCounter := backup, remotetest.NewProxy(b, server), remotetest.NewProxy(b, server)
	again.Server = counter.Server
	compare("unchanged", again.command(b), restic(theirCounter.Server, "backup", "."))
	b.ReportMetric(float64(counter.Uploaded.Load())/1e3, "unchanged-kB")
	b.ReportMetric(float64(theirCounter.Uploaded.Load())/1e3, "unchanged-restic-kB")

	check(b, os.RemoveAll(backup.Store))
	home = b.TempDir() // a new machine has no cache
	restore, target := backup.restoring(b), b.TempDir()
	compare("restore", restore.command(b), restic(server, "restore", "latest", "--target", target))
	sameFiles(b, dir, restore.Dir)
	sameFiles(b, dir, target)

	check(b, errors.Join(os.RemoveAll(restore.Store), os.RemoveAll(restore.Dir), os.RemoveAll(target)))
	streamed := backup.restoring(b)
	streamed.Streamed = true
	measure(b, "restore-streamed", streamed.command(b))
	sameFiles(b, dir, streamed.Dir)
}

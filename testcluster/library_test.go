//go:build linux

package testcluster

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// libraryImage serves a page, and overwrites the first block of /data/database and another ten times a second unless /data/rest exists.
const libraryImage = `mkdir -p "$0/root/bin" "$0/root/www"; cd "$0"; cp /bin/busybox root/bin; echo "$1" > root/www/index.html
cp --parents -L $(ldd /bin/busybox 2>/dev/null | grep -o '/lib[^ ]*') root 2>/dev/null || true
cat > root/start <<'END'
trap exit TERM
busybox httpd -p 80 -h /www
while busybox usleep 100000; do
  [ -e /data/rest ] || for block in 0 $((RANDOM % 10000)); do
    busybox dd if=/dev/urandom of=/data/database bs=4096 count=1 seek=$block conv=notrunc 2>/dev/null
  done
done
END
tar -C root -cf layer.tar .
echo '{"config": {"Cmd": ["/bin/busybox", "sh", "/start"], "Env": ["PATH=/bin"]}}' > config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf "$0.tar" config.json manifest.json layer.tar`

const (
	libraryFiles    = 500_000
	libraryDatabase = 5_000_000_000
	libraryDisk     = 12_200_000_000
	libraryMemory   = 1 << 30
)

// library is a project with many small files and one large, busy one.
type library struct {
	volumeProject
	c      *Cluster
	files  string // its volume on the first node
	memory []memoryLimit
}

// TestLibraryOnASmallNode prints the table of PERFORMANCE.md. The library fills 60 % of its disk.
//
//soak:library
func TestLibraryOnASmallNode(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/bin/restic")
	percent := int64(soak.Pick(10, 10, 100))
	c := real(t, 2, WithAgent(must(t, agentOnce)), WithExt4(libraryDisk*percent/100), WithoutInvariants())
	l := &library{c: c, volumeProject: volumeProject{t, c.Node(0), t.TempDir(), "library"}}
	for _, version := range []string{"one", "two"} {
		makeImage(t, libraryImage, filepath.Join(l.dir, version), version)
	}
	for _, n := range c.Nodes() {
		l.memory = append(l.memory, limitMemory(t, n, libraryMemory))
	}
	deployed(t, cli(t, l.node, "drain", "n2", "--yes"))
	deployed(t, l.deploy("one", "first"))
	deployed(t, cli(t, l.node, "drain", "--undo", "n2", "--yes"))
	l.files = filepath.Join(l.node.DataDir(), "state/library/volume-data/live")

	l.fill(libraryFiles/100, libraryDatabase/100)
	small := l.step("update with 1 % of the data", func() Result { return l.deploy("one", "small") })
	l.fill(libraryFiles*percent/100, libraryDatabase*percent/100)
	large := l.step("update", func() Result {
		r := l.deploy("one", "large")
		says(t, r, 0, "gets no snapshot before this update")
		return r
	})
	if large > small+time.Second {
		t.Errorf("the update has paused for %v, and for %v with 1 %% of the data", large, small)
	}
	l.step("rollback", func() Result { return l.run("rollback", "--system", l.system, "--yes") })

	key := addSiteRemote(t, l.node)
	l.step("first backup", func() Result { return l.run("backup", "run") })
	l.step("update to a new image", func() Result { return l.deploy("two", "large") })
	l.step("verification", func() Result { return l.run("check", "--restore") })
	l.compareWithRestic()

	l.step("drain", func() Result {
		r := l.run("drain", "n1", "--yes")
		Await(t, "the start on n2", 15*time.Minute, func() error { return l.cli("exec", "app", "--", "/bin/busybox", "true").Failure() })
		return r
	})
	events := l.cli("events").Stdout
	t.Log(events)
	if everything := fmt.Sprintf("of which %d were written", (libraryFiles*4000+libraryDatabase)*percent/100); strings.Contains(events, everything) {
		t.Error("the move had no warm copy")
	}
	l.step("fetch", func() Result {
		to := filepath.Join(t.TempDir(), "fetched")
		r := l.run("backup", "fetch", "volume-data", to, "--system", l.system, "--from", filepath.Join(c.bin, "remote"), "--recovery-key-file", key)
		deployed(t, r)
		runHere(t, "diff", "-r", "--exclude=database", "--exclude=rest", to, filepath.Join(c.Node(1).DataDir(), "state/library/volume-data/live"))
		return r
	})
}

func (l *library) run(args ...string) Result { return l.node.CLI(l.Context(), args...) }

func (l *library) deploy(image, title string) Result {
	l.write("compose.yaml", fmt.Sprintf(`name: library
services:
  app: {image: ./%s.tar, ports: ["8080:80"], volumes: ["data:/data"], environment: {TITLE: %s}, deploy: {update_config: {monitor: 1ms}}}
volumes: {data: }
`, image, title))
	return l.run("deploy", l.dir, "--yes")
}

// fill lets the volume grow, and then has the node read all of it from its disk, within its own memory.
func (l *library) fill(files, database int64) {
	noise := rand.NewChaCha8([32]byte{0: byte(files), 1: byte(files >> 8), 2: byte(files >> 16)})
	writePhotos(l.T, l.files, files, noise)
	f, err := os.OpenFile(filepath.Join(l.files, "database"), os.O_WRONLY, 0)
	succeeded(l.T, err)
	_, err = io.CopyN(f, noise, database)
	succeeded(l.T, err, f.Close())
	unix.Sync()
	succeeded(l.T, os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0))
}

func writePhotos(t *testing.T, top string, files int64, noise *rand.ChaCha8) {
	photo := make([]byte, 4000)
	for i := range files {
		dir := filepath.Join(top, strconv.FormatInt(i/250, 10))
		_, _ = noise.Read(photo) // it never fails
		succeeded(t, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".jpg")), photo, 0o644))
	}
}

// step logs what some work costs, and returns the longest time without an answer.
func (l *library) step(name string, work func() Result) time.Duration {
	l.Helper()
	written := make([]int64, len(l.c.Nodes()))
	for i, n := range l.c.Nodes() {
		written[i] = bytesWritten(l.T, n)
		agentPeak(l.T, n)
	}
	stop := l.watchAnswers()
	began := time.Now()
	r := work()
	took, pause := time.Since(began), stop()
	l.Log(r.Stdout, r.Stderr)
	deployed(l.T, r)
	line := fmt.Sprintf("| %s | %.1f s | %.2f s |", name, took.Seconds(), pause.Seconds())
	for i, n := range l.c.Nodes() {
		peak, _ := agentPeak(l.T, n)
		line += fmt.Sprintf(" %d MB | %d MB |", peak/1e6, (bytesWritten(l.T, n)-written[i])/1e6)
		if l.memory[i].hasKilled() {
			l.Errorf("%s has run out of memory", n.Name)
		}
	}
	l.Log(line)
	return pause
}

// watchAnswers asks twenty times a second, until stop returns the longest time without an answer.
func (l *library) watchAnswers() (stop func() time.Duration) {
	client := l.c.Node(1).HTTP(3 * time.Second)
	ask := func() bool {
		answer, err := client.Get(fmt.Sprintf("http://%s:8080/", l.c.Node(0).Address()))
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == 200
	}
	ticker, ended := time.NewTicker(50*time.Millisecond), make(chan struct{})
	var longest time.Duration
	var asking sync.WaitGroup
	asking.Go(func() {
		for last, hasEnded := time.Now(), false; !hasEnded; {
			select {
			case <-ended:
				hasEnded = true
			case <-ticker.C:
			}
			if ask() || hasEnded {
				longest = max(longest, time.Since(last))
				last = time.Now()
			}
		}
	})
	return func() time.Duration {
		close(ended)
		asking.Wait()
		ticker.Stop()
		return longest
	}
}

// compareWithRestic backs up unchanged data with both.
func (l *library) compareWithRestic() {
	rest := filepath.Join(l.files, "rest")
	succeeded(l.T, os.WriteFile(rest, nil, 0o644))
	dir := l.TempDir()
	restic := newRestic(l.T, dir)
	restic("backup", l.files)
	deployed(l.T, l.run("backup", "run"))
	l.step("backup of unchanged data", func() Result { return l.run("backup", "run") })
	l.step("the same with restic, outside the node's limit", func() Result { return restic("backup", l.files) })
	succeeded(l.T, os.RemoveAll(dir), os.Remove(rest))
}

// newRestic makes a repository in dir, and returns the function that runs restic on it.
func newRestic(t *testing.T, dir string) func(args ...string) Result {
	restic := func(args ...string) Result {
		cmd := exec.CommandContext(t.Context(), "restic", append([]string{"--repo", dir + "/repository", "--cache-dir", dir + "/cache"}, args...)...)
		cmd.Env = append(os.Environ(), "RESTIC_PASSWORD=library")
		out, err := cmd.CombinedOutput()
		succeeded(t, err)
		return Result{Stdout: string(out)}
	}
	t.Log(restic("version").Stdout)
	restic("init")
	return restic
}

// TestHostPathBesideRestic times backups of the same files as a volume, as a host path and by restic.
//
//soak:library
func TestHostPathBesideRestic(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	testkit.NeedPrograms(t, "restic")
	photos := filepath.Join(t.TempDir(), "photos")
	writePhotos(t, photos, libraryFiles*int64(soak.Pick(10, 10, 100))/100, rand.NewChaCha8([32]byte{}))
	measure := func(t *testing.T, backUp func() Result) {
		var took [4]time.Duration
		for i := range took {
			unix.Sync()
			began := time.Now()
			deployed(t, backUp())
			took[i] = time.Since(began)
		}
		t.Logf("| %s | %.1f s | %.1f s |", filepath.Base(t.Name()), took[0].Seconds(), slices.Sorted(slices.Values(took[1:]))[1].Seconds())
	}
	for name, place := range map[string]struct{ source, dir string }{"volume": {"data", "state/library/volume-data/live"}, "host path": {"/srv/library", "srv/library"}} {
		t.Run(name, func(t *testing.T) {
			n := Start(t, 1, WithHostPaths(), WithoutInvariants()).Node(0)
			deployed(t, newComposeProject(t, n, "library").up(composeService("app", "", `volumes: ["`+place.source+`:/library"]`)+"volumes: {data: }\n"))
			addSiteRemote(t, n)
			inside := filepath.Join(n.DataDir(), place.dir, "photos")
			succeeded(t, os.Rename(photos, inside))
			measure(t, func() Result { return n.CLI(t.Context(), "backup", "run") })
			succeeded(t, os.Rename(inside, photos))
		})
	}
	t.Run("restic", func(t *testing.T) {
		restic := newRestic(t, t.TempDir())
		measure(t, func() Result { return restic("backup", photos) })
	})
}

// bytesWritten returns what a node's disk has been sent so far.
func bytesWritten(t *testing.T, n *Node) int64 {
	t.Helper()
	var st unix.Stat_t
	succeeded(t, ext4Disk(n.DataDir()).sync(), unix.Stat(n.DataDir(), &st))
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	succeeded(t, err)
	sectors, err := strconv.ParseInt(strings.Fields(string(counters))[6], 10, 64)
	succeeded(t, err)
	return sectors * 512
}

// TestAgentWithTenMillionObjects gives a node the index of 640 GB of large files, with objects of eight bytes.
//
//soak:library
func TestAgentWithTenMillionObjects(t *testing.T) {
	soak.Only(t)
	const mostBytes = 150e6
	c := Start(t, 1, WithAgent(must(t, agentOnce)), WithExt4(8<<30))
	n := c.Node(0)
	n.KillAgent()
	store, err := snapshotstore.Open(filepath.Join(n.DataDir(), "store"), snapshotstore.Options{PackSize: 500 * 57})
	succeeded(t, err)
	for i := range uint64(soak.Pick(500_000, 500_000, 10_000_000)) {
		_, err := store.Put(snapshotstore.PlainNaming, binary.LittleEndian.AppendUint64(nil, i))
		succeeded(t, err)
	}
	succeeded(t, store.Close())
	step := func(name string, work func()) {
		began := time.Now()
		work()
		peak, mapped := agentPeak(t, n)
		t.Logf("%s: %.1f s; the agent's peak is %d MB, with %d of mapped files", name, time.Since(began).Seconds(), peak/1e6, mapped/1e6)
		if peak >= mostBytes {
			t.Errorf("not under %v bytes", mostBytes)
		}
	}
	step("start", func() { n.Start() })
	step("deploy", func() { deployed(t, n.DeployDir(photoProgram(t, "1"))) })
	step("snapshot", func() { deployed(t, n.CLI(t.Context(), "snapshot", "photos")) })
	step("check", func() { deployed(t, n.CLI(t.Context(), "check")) })
}

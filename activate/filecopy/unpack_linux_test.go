package filecopy

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSnapshotHasPipesAndHoles(t *testing.T) {
	t.Parallel()
	content := make([]byte, 100*sparseBlockSize)
	content[3*sparseBlockSize+1] = 1
	content[readBufferSize+sparseBlockSize] = 2
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := errors.Join(w.WriteHeader(&tar.Header{Name: "pickup", Typeflag: tar.TypeFifo, Mode: 0o620}),
		w.WriteHeader(&tar.Header{Name: "sparse", Mode: 0o600, Size: int64(len(content)), PAXRecords: map[string]string{"SCHILY.xattr.user.tag": "red"}}))
	if _, failed := w.Write(content); errors.Join(err, failed, w.Close()) != nil {
		t.Fatal(err, failed)
	}
	dir := t.TempDir()
	testkit.Check(t, UnpackExport(bytes.NewReader(archive.Bytes()), dir, func(note string) { t.Error(note) }))
	if pipe, err := os.Lstat(filepath.Join(dir, "pickup")); err != nil || pipe.Mode() != os.ModeNamedPipe|0o620 {
		t.Errorf("the pipe is %v: %v", pipe, err)
	}
	var st syscall.Stat_t
	got, err := os.ReadFile(filepath.Join(dir, "sparse"))
	if err = errors.Join(err, syscall.Stat(filepath.Join(dir, "sparse"), &st)); err != nil || !bytes.Equal(got, content) || st.Blocks*512 > 4*sparseBlockSize {
		t.Errorf("the file has %d bytes in %d sectors: %v", len(got), st.Blocks, err)
	}
	tag := make([]byte, 3)
	if _, err := syscall.Getxattr(filepath.Join(dir, "sparse"), "user.tag", tag); !errors.Is(err, syscall.ENOTSUP) && string(tag) != "red" {
		t.Errorf("its attribute is %q: %v", tag, err)
	}
	if err := UnpackExport(io.LimitReader(&archive, 10*sparseBlockSize), t.TempDir(), func(note string) { t.Error(note) }); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an archive that was cut gives %v", err)
	}
}

func TestWhatCannotBeCopiedFails(t *testing.T) {
	t.Parallel()
	outside := t.TempDir()
	link := &tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside}
	for want, headers := range map[string][]*tar.Header{
		"a device":                 {{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3}},
		"outside the path":         {{Name: "../file"}},
		`out": `:                   {link, {Name: "out/file"}},
		"cannot store its name":    {{Name: strings.Repeat("n", 300)}},
		"cannot store a hard link": {{Name: "link", Typeflag: tar.TypeLink, Linkname: "absent"}},
		"its ACL is malformed":     {{Name: "f", PAXRecords: map[string]string{"SCHILY.xattr.system.posix_acl_access": "bad"}}},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, h := range headers {
			testkit.Check(t, w.WriteHeader(h))
		}
		exported, copied := t.TempDir(), t.TempDir()
		for dir, err := range map[string]error{exported: UnpackExport(bytes.NewReader(archive.Bytes()), exported, quiet), copied: Unpack(&archive, At(copied), Contents, quiet)} {
			if left := list(dir, ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(left, ".isonomia-cp") || list(outside, "") != "" {
				t.Errorf("want %q, got %v and the files %s", want, err, left)
			}
			if _, err := os.Lstat(filepath.Join(dir, "../file")); err == nil {
				t.Errorf("%s: a file was made beside the destination", want)
			}
		}
	}
	testkit.MakeDevice(t, outside+"/device")
	if err := Pack(io.Discard, At(outside), Contents, quiet); !errors.Is(err, errDevice) {
		t.Errorf("a directory with devices gives %v", err)
	}
}

func shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestContentsLeaveTheDestinationAsItIs(t *testing.T) {
	t.Parallel()
	testkit.NeedPrograms(t, "setfacl", "getfacl")
	from, to := t.TempDir(), t.TempDir()
	shell(t, from, "mkdir -m 700 private; touch private/f; chmod 6750 private/f; chmod 700 .")
	shell(t, to, "chmod 1777 .; setfacl -d -m u:33:rw .; mkdir private")
	var b bytes.Buffer
	testkit.Check(t, Pack(&b, At(from), Contents, quiet))
	testkit.Check(t, Unpack(&b, At(to), Contents, quiet))
	testkit.Contains(t, shell(t, to, "stat -c %a . private private/f; getfacl -cn private/f"), "1777\n700\n750\n", "user:33:rw-")
}

func TestEverythingIsSynced(t *testing.T) {
	const destinationVariable = "ISONOMIA_TEST_UNPACK_TO"
	if to := os.Getenv(destinationVariable); to != "" {
		testkit.Check(t, Unpack(archive("d/ d/f d/implied/g"), At(to), "d", quiet))
		return
	}
	t.Parallel()
	testkit.NeedPrograms(t, "strace")
	program, err := os.Executable()
	testkit.Check(t, err)
	to := t.TempDir()
	calls := shell(t, to, destinationVariable+`=$PWD strace -fy -e trace=fsync,/rename -e signal=none "$0" -test.run '^TestEverythingIsSynced$'`, program)
	first, last := strings.Index(calls, "rename"), strings.LastIndex(calls, "rename")
	if first < 0 {
		t.Fatal(calls)
	}
	testkit.Contains(t, calls[:first], "/d/.isonomia-cp-", "/d/implied/.isonomia-cp-")
	_, after, _ := strings.Cut(calls[last:], "\n")
	testkit.Contains(t, after, to+"/d/implied>", to+"/d>", to+">")
}

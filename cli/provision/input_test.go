package provision

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

func TestParseTargets(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{"a": "", "n=u@::1": "", "ssh://u@a:22": "", "u@a:22": "does not accept a port", "": "not USER", "u@": "not USER", "n=-v": "not USER", "a,b": "not USER", "N=a": "name"} {
		_, err := ParseTargets([]string{arg}, nil, nil)
		wantError(t, err, want)
	}
	_, err := ParseTargets([]string{"a"}, nil, map[string]string{"b": "10.0.0.1"})
	wantError(t, err, "one of the given machines")
}

func FuzzInput(f *testing.F) {
	f.Add("n=u@h")
	f.Add(sha256Hex(nil) + "  isonomia_1_linux_amd64.deb")
	f.Fuzz(func(t *testing.T, text string) {
		if targets, err := ParseTargets([]string{text}, nil, nil); err == nil && targets[0].Destination[0] == '-' {
			t.Error("a destination looks like an option")
		}
		for _, file := range parseChecksumFile("dist", text) {
			if filepath.Dir(file.path) != "dist" {
				t.Error(file.path)
			}
		}
	})
}

func TestSource(t *testing.T) {
	t.Parallel()
	dir, sums := t.TempDir(), ""
	for _, name := range []string{"amd64.deb", "amd64.tar.gz", "arm64.rpm"} {
		os.WriteFile(filepath.Join(dir, "isonomia_1.0_linux_"+name), []byte("changed"), 0o600)
		sums += sha256Hex(nil) + "  isonomia_1.0_linux_" + name + "\r\n"
	}
	_, err := OpenSource(dir)
	wantError(t, err, "cannot be verified")
	os.WriteFile(filepath.Join(dir, sumsFile), []byte(sums), 0o600)
	source, err := OpenSource(dir)
	testkit.Check(t, err)
	for output, want := range map[string]string{
		"arch=x86_64 format=deb":              "amd64.deb does not have the checksum",
		"arch=x86_64 format=deb installed=/a": "amd64.tar.gz does not",
		"arch=x86_64 format=rpm":              "amd64.tar.gz does not",
		"arch=aarch64 format=rpm":             "arm64.rpm does not",
		"arch=x86_64 format=rpm packaged=yes": "has no rpm",
		"arch=aarch64":                        "cannot install",
		"arch=riscv64":                        "wrong architecture",
	} {
		file, err := source.chooseReleaseFile(parseSurveyScriptOutput("os=Linux\n" + strings.ReplaceAll(output, " ", "\n")))
		if err == nil {
			_, err = file.load()
		}
		wantError(t, err, want)
	}
}

func TestStoreKeyReplacesNothing(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "key")
	wantError(t, storeRecoveryKey(file, "one\n"), "")
	wantError(t, storeRecoveryKey(file, "two\n"), "other contents")
	wantError(t, storeRecoveryKey(file, "one\n"), "")
}

func TestShellDoesNotRunData(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"sh", "bash"} {
		dir := t.TempDir()
		s, err := startShell(t.Context(), "sh", "-c", "printf banner; exec "+program)
		testkit.Check(t, err)
		data := bytes.Repeat([]byte(": >"+shellword.Quote(dir+"/ran")+"\n"), 10000)
		wantError(t, s.uploadFile(dir+"/it's", data), "")
		wantError(t, s.uploadFile(dir+"/missing/file", data), "missing/file")
		_, err = s.runScript("true")
		wantError(t, err, "connection broke")
		if _, err := os.Stat(dir + "/ran"); err == nil {
			t.Error("the data ran")
		}
	}
}

package ignore

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var tree = []string{"#x", ".env", ".env.example", ".env.local", "a.log", "build/keep", "build/out", "end ", "src/.env", "src/build", "src/deep/b.log", "src/main.go", "{a,b}", "ü.txt"}

var patterns = []string{
	".env", "/.env", ".env*\n!.env.example", "*.log", "/*.log", "build", "build/", "build/\n!build/keep", "build/*\n!build/keep", "build/**\n!build/keep",
	".env\n!src", "*\n!*/\n!*.go", "/*\n!/src", "**/deep", "src/**/*.log", "src/*.log", "#x", `\#x`, "a.log  ", `end\ `, "{a,b}", "[a-b].log", "[!a].log", "ü*", "**", "src/**/",
}

func write(t *testing.T, dir, text string, names ...string) {
	t.Helper()
	for _, name := range names {
		file := filepath.Join(dir, name)
		os.MkdirAll(filepath.Dir(file), 0o755)
		testkit.Check(t, os.WriteFile(file, []byte(text), 0o644))
	}
}

func TestPatternsMeanWhatTheyMeanToGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		testkit.Missing(t, "git is not installed")
	}
	dir := t.TempDir()
	write(t, dir, "", tree...)
	git := func(args ...string) string {
		out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).Output()
		if err != nil {
			t.Fatal(args, err)
		}
		return string(out)
	}
	git("init")
	for _, text := range patterns {
		write(t, dir, text, File)
		rules, err := Load(dir)
		want := strings.FieldsFunc(git("ls-files", "-z", "--others", "-x", File, "-X", File), func(r rune) bool { return r == 0 })
		if got := slices.DeleteFunc(slices.Clone(tree), rules.Omits); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q keeps %q, %v; git keeps %q", text, got, err, want)
		}
	}
}

func TestPatternsThatMatchNothingAreRefused(t *testing.T) {
	for _, line := range []string{`config\secrets`, `config\.env`, `logs\`, "[a", "[[:digit:]]"} {
		if _, err := parseRules("ok\n" + line); err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestLatin1IsRefused(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "ok\n\xfc.txt", File)
	if _, err := Load(dir); err == nil || !strings.Contains(err.Error(), "line 2 is not UTF-8") {
		t.Error(err)
	}
}

func TestWarningNamesWhatIsStillSent(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "", append([]string{".git/HEAD"}, tree...)...)
	for text, want := range map[string]string{
		"":                        "includes .env, .env.local, .git, src/.env, which",
		"/.*":                     "includes src/.env, which",
		"/.*\n!src/*":             "includes src/.env, which",
		"/.*\nsrc":                "",
		".git\n!.env\n.env.local": "",
	} {
		rules, _ := parseRules(text)
		if got := rules.Warning(dir); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range patterns {
		f.Add(text, "src/deep/b.log")
	}
	f.Fuzz(func(t *testing.T, text, file string) {
		rules, err := parseRules(text + "\n.env")
		if err == nil && !rules.Omits(file+"/.env") {
			t.Error("the last line does not decide")
		}
	})
}

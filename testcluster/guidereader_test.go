package testcluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/testcluster/pages"
)

const (
	// guidePrompt shows the exit code of the last command.
	guidePrompt   = `[$?] \h:\W> `
	guidePassword = "plums-and-pears"
)

var (
	promptAtEnd  = regexp.MustCompile(`\[(\d+)\] \w+:\S+> $`)
	guideAnswers = map[*regexp.Regexp]string{
		regexp.MustCompile(`(?i)\[y/n\]:? *$`): "y",
		regexp.MustCompile(`Username.*: $`):    "kim",
		regexp.MustCompile(`Email address: $`): "kim@example.org",
		regexp.MustCompile(`Password.*: $`):    guidePassword,
	}
)

// guideReader types the commands of a page into one shell on the laptop, and answers their questions.
type guideReader struct {
	*guideLab
	blocks   []pages.Block
	followed map[string]bool // by step
	keyboard io.Writer
	screen   boundedBuffer
	// asTyped replaces what must differ from the page in commands and files, such as the registry in an image's name.
	// asShown does the reverse for the screen.
	asTyped, asShown *strings.Replacer
}

func (l *guideLab) read(page string) *guideReader {
	person, terminal, err := openTerminal()
	l.check(err)
	defer terminal.Close()
	r := &guideReader{guideLab: l, keyboard: person, asTyped: strings.NewReplacer(), asShown: strings.NewReplacer()}
	r.open(page)
	shell := exec.Command("/bin/sh", "-c", "cd; stty cols 140 rows 50; exec bash --norc --noediting")
	shell.Env, shell.Stdin, shell.Stdout, shell.Stderr = l.env, terminal, terminal, terminal
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	l.check(l.net.sw.start(shell, []space{spaceNet, spaceMount, spacePID, spaceUTS}))
	go func() { _ = shell.Wait() }()                  // it ends with the laptop
	go func() { _, _ = io.Copy(&r.screen, person) }() // and so does this
	l.t.Cleanup(func() { person.Close() })
	r.awaitPrompt(page, 0)
	return r
}

// open turns to another page, in the same shell.
func (r *guideReader) open(page string) {
	r.finish()
	blocks, err := pages.Read("..", page)
	r.check(err)
	r.blocks = blocks
	r.followed = map[string]bool{}
}

// follow does what the blocks of a step say, and checks that the commands print the output that the step shows.
func (r *guideReader) follow(step string) {
	r.t.Helper()
	stepStart := len(r.screen.Bytes())
	for _, b := range r.blocks {
		if b.Notes[pages.Step] != step {
			continue
		}
		r.followed[step] = true
		switch text := r.asTyped.Replace(b.Text); b.Language {
		case "diff":
			r.edit(b.Place(), text)
		case "yaml":
			r.check(os.WriteFile(r.projectFile(b.Notes["file"]), []byte(text), 0o644))
		case "text":
			if missing := testkit.MissingOutput(b.Text, r.asShown.Replace(r.screen.String()[stepStart:])); missing != "" {
				r.t.Errorf("%s: the commands did not print %q", b.Place(), missing)
			}
		default:
			r.typeLines(b.Place(), text)
		}
	}
	if !r.followed[step] {
		r.t.Fatalf("the page has no step %s", step)
	}
}

func (r *guideReader) typeLines(place, text string) {
	r.t.Helper()
	for line := range strings.Lines(text) {
		from := len(r.screen.Bytes())
		fmt.Fprint(r.keyboard, line)
		r.awaitPrompt(place, from)
	}
}

func (r *guideReader) projectFile(name string) string { return filepath.Join(r.dir, "album", name) }

func (r *guideReader) awaitPrompt(place string, from int) {
	r.t.Helper()
	var prompt []string
	answered := from
	err := Poll(appsTimeout, func() error {
		text := r.screen.String()[answered:]
		if prompt = promptAtEnd.FindStringSubmatch(text); prompt != nil {
			return nil
		}
		for question, answer := range guideAnswers {
			if question.MatchString(text) {
				answered += len(text)
				fmt.Fprintln(r.keyboard, answer)
			}
		}
		return errors.New("the command has not ended")
	})
	r.t.Log(strings.ReplaceAll(r.screen.String()[from:], "\r", ""))
	if err != nil || prompt[1] != "0" {
		r.t.Fatalf("%s: the prompt is %q: %v", place, prompt, err)
	}
}

// edit applies a diff to the laptop's Compose file.
func (r *guideReader) edit(place, diff string) {
	before, after := "\n", "\n"
	for line := range strings.Lines(diff) {
		if line[0] != '+' {
			before += line[1:]
		}
		if line[0] != '-' {
			after += line[1:]
		}
	}
	file := r.projectFile("compose.yaml")
	content, err := os.ReadFile(file)
	text := "\n" + string(content) // so that the diff can match the first line
	if strings.Count(text, before) != 1 {
		r.t.Fatalf("%s does not fit: %v%s", place, err, text)
	}
	r.check(os.WriteFile(file, []byte(strings.Replace(text, before, after, 1)[1:]), 0o644))
}

func (r *guideReader) file(name string) string {
	i := slices.IndexFunc(r.blocks, func(b pages.Block) bool { return b.Notes["file"] == name })
	if i < 0 {
		r.t.Fatalf("the page has no file %s", name)
	}
	return r.blocks[i].Text
}

// finish checks that no block was left out without a reason.
func (r *guideReader) finish() {
	for _, b := range r.blocks {
		if b.Notes["file"] == "" && b.Notes["not run"] == "" && !r.followed[b.Notes[pages.Step]] {
			r.t.Errorf("%s was not followed", b.Place())
		}
	}
}

package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

// This file says which local files a copy gets: see ignore.Checkout.

// copyFiles is the checkout from which a copy is made. It is nil for any other project.
type copyFiles struct {
	ignore.Checkout
	// isUnversioned says that git cannot tell the project's own files from others. That is only for a raw copy, whose maker may read the source.
	isUnversioned bool
	withheld      []string // the files with values that the copy has not read
}

func (p *Project) findFilesOfCopy() {
	if p.copy == nil || p.fromCluster {
		return
	}
	hasGit := ignore.Git{Dir: p.Dir}.IsInRepository(context.Background())
	p.copyFiles = &copyFiles{Checkout: ignore.Checkout{Dir: p.Dir}, isUnversioned: !hasGit}
}

// checkCheckoutOfCopy refuses an anonymised copy from a directory whose files may be anything.
func (t *translator) checkCheckoutOfCopy() {
	if f := t.project.copyFiles; f != nil && f.isUnversioned && t.project.copy.Source.Anonymised {
		t.addError(nil, "Run the command in a git checkout of the project, in which git accepts its owner.",
			"an anonymised copy gets only the files that git tracks, and %s is in no git repository", t.project.Dir)
	}
}

// withholdsValues reports whether a file with variables or a secret exists, and is not for a copy.
func (f *copyFiles) withholdsValues(file string) bool {
	if f == nil || !isFile(file) || f.Gives(context.Background(), absPath(file)) {
		return false
	}
	if !slices.Contains(f.withheld, absPath(file)) {
		f.withheld = append(f.withheld, absPath(file))
	}
	return true
}

// withholdsFile is like withholdsValues for any other file.
func (f *copyFiles) withholdsFile(file string) bool {
	if f != nil && f.isUnversioned {
		return slices.Contains(f.withheld, absPath(file))
	}
	return f != nil && isFile(file) && !f.Gives(context.Background(), absPath(file))
}

// hintToName says how a copy gets a path that git does not track.
func (f *copyFiles) hintToName(local string) string {
	rel, _ := relativeInside(f.Dir, absPath(local))
	return fmt.Sprintf("If it has no keys or data of production, commit it, or add this line to the project's %s:\n  !/%s", ignore.File, rel)
}

func (f *copyFiles) refusal(local string) error {
	return &api.Error{Code: api.CodeConflict, Message: "a copy gets only what git tracks", Hint: f.hintToName(local)}
}

const notTrackedMessage = "a copy does not get %s, because git does not track it"

// divide returns what a copy gets of a directory.
func (f *copyFiles) divide(dir string) (ignore.Contents, error) {
	checkout := f.Checkout
	if f.isUnversioned {
		checkout.TakesUntracked = func(local string) bool { return !slices.Contains(f.withheld, local) }
	}
	return checkout.Divide(context.Background(), dir)
}

// placeholderFiles are tracked only so that git keeps their directory.
var placeholderFiles = []string{".gitkeep", ".keep", ".gitignore"}

func hasContent(c ignore.Contents) bool {
	return slices.ContainsFunc(c.Given, func(name string) bool { return !slices.Contains(placeholderFiles, path.Base(name)) })
}

// GetsLocalFiles reports whether a new volume of a copy has the project's code. Otherwise it is data, which only the source may supply.
func (m *Model) GetsLocalFiles(volume string) (bool, error) {
	f, dir := m.project.copyFiles, m.Data[volume].Dir
	if f == nil || dir == "" || f.isUnversioned && !f.Names(dir, true) {
		return false, nil
	}
	contents, err := f.divide(dir)
	return hasContent(contents), err
}

// stage copies what a copy gets of a build context into a new directory below temp, and returns that directory.
func (f *copyFiles) stage(dir, temp string) (string, error) {
	contents, err := f.divide(dir)
	if err != nil {
		return "", err
	}
	staged, err := os.MkdirTemp(temp, "context-")
	for _, rel := range contents.Given {
		if err == nil {
			err = copyEntry(dir, staged, filepath.FromSlash(rel))
		}
	}
	return staged, err
}

// copyEntry copies a file or link with its directories. They keep their modes, which the image inherits.
func copyEntry(from, to, rel string) error {
	source, target := filepath.Join(from, rel), filepath.Join(to, rel)
	info, err := os.Lstat(source)
	if _, missing := os.Stat(filepath.Dir(target)); err == nil && missing != nil {
		err = copyEntry(from, to, filepath.Dir(rel))
	}
	switch {
	case err != nil:
		return err
	case info.Mode()&os.ModeSymlink != 0:
		link, err := os.Readlink(source)
		if err != nil {
			return err
		}
		return os.Symlink(link, target)
	case info.IsDir():
		return errors.Join(os.Mkdir(target, 0o700), os.Chmod(target, info.Mode()|0o700))
	case !info.Mode().IsRegular():
		return nil
	}
	in, err := os.Open(source) //nolint:gosec // a file of the user's build context
	if err != nil {
		return err
	}
	out, err := os.Create(target) //nolint:gosec // its copy
	if err == nil {
		_, err = io.Copy(out, in)
		err = errors.Join(err, out.Chmod(info.Mode()), out.Close())
	}
	return errors.Join(err, in.Close())
}

const buildContextFlag = "--build-context="

// staged returns a build whose local contexts are copies below temp, with only the files that a copy gets.
func (b *Build) staged(temp string) (_ *Build, err error) {
	out := *b
	out.flags = slices.Clone(b.flags)
	stage := func(dir string) string {
		if info, missing := os.Stat(dir); err == nil && missing == nil && info.IsDir() { // any other context is a URL or an image
			dir, err = b.copyFiles.stage(dir, temp)
		}
		return dir
	}
	out.Context = stage(b.Context)
	for i, flag := range b.flags {
		if named, isContext := strings.CutPrefix(flag, buildContextFlag); isContext {
			name, dir, _ := strings.Cut(named, "=")
			out.flags[i] = buildContextFlag + name + "=" + stage(dir)
		}
	}
	return &out, err
}

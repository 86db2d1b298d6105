package build

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Paths into the build directory would be invalid on the nodes that run the package. So absolute links into ${out}
// become relative, and scripts find an interpreter in the package relative to their own path. A link to a program of
// the machine, as in a Python venv, is replaced by a copy.

const (
	maxScript  = 16 << 20 // bytes
	maxShebang = 255      // that the kernel reads
)

// relocate makes the output independent of its path. No process of the build is left, but the build may have replaced
// ${out}, for example with a link to /etc. This process has more rights than the build. So it writes only inside the
// box, and never to an existing file, which could be a hard link.
func (b *sandbox) relocate() error {
	box, err := os.OpenRoot(b.dir.work("box")) // a name that is the agent's
	if err != nil {
		return err
	}
	defer box.Close()
	if fi, err := box.Lstat("out"); err != nil || !fi.IsDir() {
		return errors.New("the build's output cannot be stored as a package: ${out} is no longer a directory")
	}
	root, err := box.OpenRoot("out")
	if err != nil {
		return err
	}
	defer root.Close()
	out := b.seen("out")
	return fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.Type() == fs.ModeSymlink:
			err = relink(root, name, out)
		case d.Type().IsRegular():
			err = rewrite(root, name, out)
		}
		if err != nil {
			return fmt.Errorf("make %q independent of the build directory's path: %w", name, err)
		}
		return nil
	})
}

// inside returns the path in the package that an absolute one leads to, as seen from a file.
func inside(target, out, name string) (string, bool) {
	rest, ok := strings.CutPrefix(path.Clean(target)+"/", out+"/")
	if !ok {
		return "", false
	}
	rel, err := filepath.Rel(path.Dir(name), path.Clean("./"+rest))
	return rel, err == nil
}

func relink(root *os.Root, name, out string) error {
	target, err := root.Readlink(name)
	if err != nil || !path.IsAbs(target) {
		return err
	}
	if rel, ok := inside(target, out, name); ok {
		return errors.Join(root.Remove(name), root.Symlink(rel, name))
	}
	program, err := filepath.EvalSymlinks(target)
	if err != nil || !strings.HasPrefix(program, "/usr/") || !everybodyRuns(program) {
		return nil // the link stays, and storing the package reports it
	}
	from, err := os.Open(program)
	if err != nil {
		return err
	}
	defer from.Close()
	if err := root.Remove(name); err != nil {
		return err
	}
	to, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}

// everybodyRuns reports whether every user of the machine may read and run a program: this process may read more than the build.
func everybodyRuns(program string) bool {
	fi, err := os.Lstat(program)
	if err != nil || !fi.Mode().IsRegular() || fi.Mode().Perm()&0o005 != 0o005 {
		return false
	}
	for dir := path.Dir(program); dir != "/"; dir = path.Dir(dir) {
		if fi, err := os.Lstat(dir); err != nil || fi.Mode().Perm()&0o001 == 0 {
			return false
		}
	}
	return true
}

// rewrite makes a script's #! line find its interpreter by a relative path.
func rewrite(root *os.Root, name, out string) error {
	info, err := root.Lstat(name)
	if err != nil || info.Mode().Perm()&0o111 == 0 || info.Size() > maxScript {
		return err
	}
	begins := "#!" + out + "/"
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	head := make([]byte, len(begins))
	if _, err := io.ReadFull(f, head); err != nil || string(head) != begins {
		return nil // too short, or something else
	}
	rest, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	line, text, _ := strings.Cut(string(rest), "\n")
	interpreter, argument, _ := strings.Cut(line, " ")
	rel, ok := inside(out+"/"+interpreter, out, name)
	if argument != "" {
		argument = " " + strings.TrimSpace(argument)
	}
	first := `#!/usr/bin/env -S sh -c 'exec "$(dirname "$(readlink -f "$0")")/` + rel + `"` + argument + ` "$0" "$@"'`
	if !ok || strings.ContainsAny(line, "'\"\\$`") || len(first) > maxShebang {
		return nil
	}
	fresh, err := root.OpenFile(name+".relocated", os.O_CREATE|os.O_EXCL|os.O_WRONLY, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = fresh.WriteString(first + "\n" + text)
	if err := errors.Join(err, fresh.Close()); err != nil {
		return err
	}
	return root.Rename(name+".relocated", name)
}

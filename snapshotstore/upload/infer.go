package upload

import (
	"context"
	"io"
	"io/fs"
	"os/exec"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// gitModes maps the modes in git's index to file modes. Where git may not create a symlink, it writes the target into a plain file.
var gitModes = map[string]fs.FileMode{"100644": 0, "100755": ownerExecuteBit, "120000": fs.ModeSymlink}

const shebang, elfMagic = "#!", "\x7fELF"

// inferredModeDir is a directory on a system without execute bits. A file that git tracks gets its mode from git's index, as in a checkout on Linux.
// Any other file is executable if it is a script or a Linux program.
type inferredModeDir struct {
	Dir
	rel     string
	tracked map[string]fs.FileMode
}

func inferModes(ctx context.Context, top Dir, path string) Dir {
	// Turn off core.fsmonitor, through which a repository's configuration could make git run any program.
	list := exec.CommandContext(ctx, "git", "-C", path, "-c", "core.fsmonitor=false", "ls-files", "--stage", "-z")
	out, _ := list.Output() // without git or a repository, nothing is tracked
	tracked := map[string]fs.FileMode{}
	for line := range strings.SplitSeq(string(out), "\x00") {
		mode, rest, _ := strings.Cut(line, " ")
		_, name, _ := strings.Cut(rest, "\t")
		tracked[name] = gitModes[mode]
	}
	return inferredModeDir{top, ".", tracked}
}

func (d inferredModeDir) OpenDir(name string) (Dir, error) {
	sub, err := d.Dir.OpenDir(name)
	return inferredModeDir{sub, tree.Join(d.rel, name), d.tracked}, err
}

func (d inferredModeDir) Lstat(name string) (fs.FileInfo, error) {
	info, err := d.Dir.Lstat(name)
	if err != nil || info.Mode().Type()&^fs.ModeIrregular != 0 { // irregular files count as regular, because Windows marks OneDrive's files that way
		return info, err
	}
	mode, ok := d.tracked[tree.Join(d.rel, name)]
	if !ok {
		head, _ := d.readFileStart(name, int64(len(elfMagic))) // ignore a read error here: the scan reports it, unless it skips the file
		if strings.HasPrefix(head, shebang) || head == elfMagic {
			mode = ownerExecuteBit
		}
	}
	return fileInfoWithMode{info, mode}, nil
}

func (d inferredModeDir) Readlink(name string) (string, error) {
	if target, err := d.Dir.Readlink(name); err == nil {
		return target, nil
	}
	return d.readFileStart(name, tree.MaxTarget+1)
}

func (d inferredModeDir) readFileStart(name string, size int64) (string, error) {
	f, err := d.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, size))
	return string(head), err
}

type fileInfoWithMode struct {
	fs.FileInfo
	mode fs.FileMode
}

func (w fileInfoWithMode) Mode() fs.FileMode { return w.mode }

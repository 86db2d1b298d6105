package ignore

import (
	"context"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// Git asks git which files of a directory it ignores. Without git or a repository, it ignores none. Paths are relative to Dir, with slashes.
type Git struct{ Dir string }

// Ignores returns those of some paths that git ignores. They need not exist.
func (g Git) Ignores(ctx context.Context, paths []string) map[string]bool {
	var input strings.Builder
	for _, name := range paths {
		input.WriteString("./" + name + "\x00") // the prefix keeps a leading colon from having a meaning
	}
	return g.list(ctx, input.String(), "check-ignore", "--stdin", "-z")
}

// Ignored returns the existing files and directories that git ignores, without what is in such directories. That includes "." for Dir itself.
func (g Git) Ignored(ctx context.Context) map[string]bool {
	return g.list(ctx, "", "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
}

// Tracked returns the files that git tracks, with those of submodules.
func (g Git) Tracked(ctx context.Context) map[string]bool {
	return g.list(ctx, "", "ls-files", "-z", "--recurse-submodules")
}

// Tracks reports whether git tracks a file in Dir.
func (g Git) Tracks(ctx context.Context, name string) bool {
	return g.list(ctx, "", "ls-files", "-z", ":(literal)"+name)[name]
}

// IsInRepository reports whether git knows Dir as part of a checkout.
func (g Git) IsInRepository(ctx context.Context) bool {
	return g.list(ctx, "", "rev-parse", "--is-inside-work-tree")["true\n"]
}

func (g Git) list(ctx context.Context, input string, args ...string) map[string]bool {
	// Turn off core.fsmonitor, through which a repository's configuration could make git run any program.
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "core.fsmonitor=false"}, args...)...)
	cmd.Dir, cmd.Stdin = g.Dir, strings.NewReader(input)
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(entry string) bool { // inside a git hook, these variables would make git treat Dir as the repository's root
		name, _, _ := strings.Cut(entry, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})
	out, _ := cmd.Output() // it also fails if it finds nothing
	found := map[string]bool{}
	for name := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 }) {
		found[path.Clean(name)] = true
	}
	return found
}

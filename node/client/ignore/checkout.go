package ignore

import (
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// Checkout says which local files a copy of a system gets: those that git tracks, and those that an ignore file names with "!". Any other file may
// have the keys or the raw data of the source.
type Checkout struct {
	Dir string // the project's, whose ignore file applies to all of its files
	// TakesUntracked, if set, admits further paths.
	TakesUntracked func(local string) bool
}

// Names reports whether the project's ignore file names a path, or a directory that contains it.
func (c Checkout) Names(local string, isDir bool) bool {
	rules, _ := Load(c.Dir) // Divide reports a broken file, which names nothing
	return names(rules, c.relative(local), isDir)
}

func (c Checkout) relative(local string) string {
	rel, _ := filepath.Rel(c.Dir, local) // on another drive, no rule names it
	return filepath.ToSlash(rel)
}

func names(rules Rules, rel string, isDir bool) bool {
	for ; rel != "." && rel != ""; rel, isDir = path.Dir(rel), true {
		if rules.ExplicitlyIncludes(rel, isDir) {
			return true
		}
	}
	return false
}

// Gives reports whether a copy gets the content of a file.
func (c Checkout) Gives(ctx context.Context, file string) bool {
	return c.Names(file, false) || IsTracked(ctx, file)
}

// IsTracked reports whether git has the content of a file. For a link, its target decides.
func IsTracked(ctx context.Context, file string) bool {
	target, err := filepath.EvalSymlinks(file)
	return err == nil && Git{Dir: filepath.Dir(target)}.Tracks(ctx, filepath.Base(target))
}

// Contents divides what is in a directory. Its paths are relative to that directory, with slashes.
type Contents struct {
	Given    []string        // files and links
	Withheld map[string]bool // without what is in such directories
}

// Divide says what a copy gets of a directory. Its own ignore file can name paths too.
func (c Checkout) Divide(ctx context.Context, dir string) (Contents, error) {
	out, tracked, top := Contents{Withheld: map[string]bool{}}, Git{Dir: dir}.Tracked(ctx), c.relative(dir)
	for file := range tracked {
		for parent := path.Dir(file); !tracked[parent]; parent = path.Dir(parent) {
			tracked[parent] = true
		}
	}
	ofProject, err := Load(c.Dir)
	if err != nil {
		return out, err
	}
	own, err := Load(dir)
	if err != nil {
		return out, err
	}
	err = fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		if err != nil || rel == "." {
			return err
		}
		inProject := path.Join(top, rel)
		isGiven := tracked[rel] || names(own, rel, e.IsDir()) || names(ofProject, inProject, e.IsDir()) ||
			c.TakesUntracked != nil && c.TakesUntracked(filepath.Join(dir, rel))
		switch {
		case isGiven && !e.IsDir():
			out.Given = append(out.Given, rel)
		case isGiven || e.IsDir() && (own.IncludesBelow(rel) || ofProject.IncludesBelow(inProject)):
		case e.IsDir():
			out.Withheld[rel] = true
			return fs.SkipDir
		default:
			out.Withheld[rel] = true
		}
		return nil
	})
	return out, err
}

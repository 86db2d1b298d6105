// Package ignore reads .isonomiaignore, which excludes files from a package. Its syntax is that of gitignore(5).
package ignore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

// File is the name of the file, at the top of a package's directory.
const File = ".isonomiaignore"

const maxFile = 64 << 10

// Rules are the patterns of one file. The last one that matches a path decides.
type Rules []rule

type rule struct {
	glob     string
	keep     bool // the line begins with !
	dirOnly  bool // it ends with a slash
	anchored bool // it has another slash, and so matches a whole path instead of a name
}

// Load reads the rules of the package in dir. Without the file there are none.
func Load(dir string) (Rules, error) {
	file := filepath.Join(dir, File)
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) { // Lstat, so that a broken symlink is an error and does not upload everything
		return nil, nil
	}
	text, err := textfile.ReadFile(file, maxFile)
	if err != nil {
		return nil, err
	}
	rules, err := parse(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return rules, nil
}

func parse(text string) (Rules, error) {
	rules := Rules{{glob: File, anchored: true}} // exclude the ignore file itself, so that editing a comment in it restarts nothing
	for i, line := range strings.Split(text, "\n") {
		glob := strings.Trim(line, " \t\u00a0\ufeff") // concatenated files may have a byte order mark in the middle
		if glob == "" || glob[0] == '#' {
			continue
		}
		if strings.HasSuffix(glob, `\`) && strings.Contains(line, glob+" ") {
			glob += " "
		}
		var r rule
		glob, r.keep = strings.CutPrefix(glob, "!")
		glob, r.dirOnly = strings.CutSuffix(glob, "/")
		r.anchored = strings.Contains(glob, "/")
		if strings.HasSuffix(glob, "/**") {
			glob += "/*" // the library would also match the directory itself
		}
		r.glob = literalBraces.Replace(strings.TrimPrefix(strings.TrimPrefix(glob, "./"), "/"))
		if why := patternProblem(r.glob); why != "" {
			return nil, fmt.Errorf("line %d: %#q is not a pattern: %s", i+1, line, why)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// literalBraces turns off the library's {a,b}, which gitignore does not have.
var literalBraces = strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, `{`, `\{`, `}`, `\}`)

// patternProblem says what to do about a pattern that would silently match nothing, or returns "".
func patternProblem(glob string) string {
	for _, escaped := range strings.Split(strings.ReplaceAll(glob, `\\`, ""), `\`)[1:] {
		if strings.IndexAny(escaped, " !#$*?[]{}") != 0 {
			return `separate directories with /, not \`
		}
	}
	switch {
	case textfile.CheckUTF8([]byte(glob)) != nil:
		return "save the file as UTF-8"
	case strings.Contains(glob, "[[:"):
		return "write a range such as [0-9] instead of a named class"
	case !doublestar.ValidatePattern(glob):
		return `close the bracket, or write \[`
	}
	return ""
}

// match returns the rule that decides about a path.
func (rules Rules) match(rel string, isDir bool) (rule, bool) {
	base := path.Base(rel)
	for _, r := range slices.Backward(rules) {
		name := base
		if r.anchored {
			name = rel
		}
		if (isDir || !r.dirOnly) && doublestar.MatchUnvalidated(r.glob, name) {
			return r, true
		}
	}
	return rule{}, false
}

// Skips reports whether a walk of the package leaves out an entry that it meets, with all below it.
func (rules Rules) Skips(rel string, isDir bool) bool {
	r, ok := rules.match(rel, isDir)
	return ok && !r.keep
}

// Omits reports whether a file is left out, by itself or with a directory above it.
func (rules Rules) Omits(file string) bool {
	for i, c := range file {
		if c == '/' && rules.Skips(file[:i], true) {
			return true
		}
	}
	return rules.Skips(file, false)
}

// explicitlyIncludes reports whether a line with ! asks for an entry by its name.
func (rules Rules) explicitlyIncludes(rel string, isDir bool) bool {
	r, ok := rules.match(rel, isDir)
	return ok && r.keep && path.Base(r.glob) == path.Base(rel)
}

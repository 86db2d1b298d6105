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

// File is the name of the ignore file, which is in the top directory of a package.
const File = ".isonomiaignore"

const maxFile = 64 << 10

// Rules are the patterns of one ignore file. The last pattern that matches a path decides whether the path is excluded.
type Rules []rule

type rule struct {
	glob     string
	keep     bool // the line begins with !, so matching paths are included again
	dirOnly  bool // the pattern ends with a slash, and so matches only directories
	anchored bool // the pattern has a slash before its end, and so matches a whole path instead of a file name
}

// Load reads the ignore rules of the package in dir. It returns no rules if there is no ignore file.
func Load(dir string) (Rules, error) {
	file := filepath.Join(dir, File)
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) { // Lstat, so that a broken symlink is an error and does not upload everything
		return nil, nil
	}
	text, err := textfile.ReadFile(file, maxFile)
	if err != nil {
		return nil, err
	}
	rules, err := parseRules(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return rules, nil
}

func parseRules(text string) (Rules, error) {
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
			glob += "/*" // the glob library would otherwise also match the directory itself
		}
		r.glob = braceEscaper.Replace(strings.TrimPrefix(strings.TrimPrefix(glob, "./"), "/"))
		if why := adviceForUselessPattern(r.glob); why != "" {
			return nil, fmt.Errorf("line %d: %#q is not a pattern: %s", i+1, line, why)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// braceEscaper escapes braces, to turn off the glob library's {a,b} alternatives, which gitignore does not have.
var braceEscaper = strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, `{`, `\{`, `}`, `\}`)

// adviceForUselessPattern returns advice for the user if an ignore pattern would silently match nothing, and otherwise "".
func adviceForUselessPattern(glob string) string {
	for _, escaped := range strings.Split(strings.ReplaceAll(glob, `\\`, ""), `\`)[1:] {
		if strings.IndexAny(escaped, " !#$*?[]{}") != 0 {
			return `separate directories with /, not \`
		}
	}
	switch {
	case strings.Contains(glob, "[[:"):
		return "write a range such as [0-9] instead of a named class"
	case !doublestar.ValidatePattern(glob):
		return `close the bracket, or write \[`
	}
	return ""
}

// lastMatchingRule returns the last ignore rule that matches a path, which is the rule that applies.
func (rules Rules) lastMatchingRule(rel string, isDir bool) (rule, bool) {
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

// Skips reports whether the rules exclude a file or directory during a directory walk. It does not check the parent directories.
func (rules Rules) Skips(rel string, isDir bool) bool {
	r, ok := rules.lastMatchingRule(rel, isDir)
	return ok && !r.keep
}

// Omits reports whether the rules exclude a file, either directly or through one of its parent directories.
func (rules Rules) Omits(file string) bool {
	for i, c := range file {
		if c == '/' && rules.Skips(file[:i], true) {
			return true
		}
	}
	return rules.Skips(file, false)
}

// ExplicitlyIncludes reports whether a negated pattern (a line starting with !) includes a file or directory by name.
func (rules Rules) ExplicitlyIncludes(rel string, isDir bool) bool {
	r, ok := rules.lastMatchingRule(rel, isDir)
	return ok && r.keep && path.Base(r.glob) == path.Base(rel)
}

// IncludesBelow reports whether a negated pattern names a path inside a directory.
func (rules Rules) IncludesBelow(dir string) bool {
	return slices.ContainsFunc(rules, func(r rule) bool { return r.keep && r.anchored && strings.HasPrefix(r.glob, dir+"/") })
}

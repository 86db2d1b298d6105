package scaffold

import (
	"cmp"
	"io/fs"
	"regexp"
	"strings"
)

// PackageDir returns the directory of the package within the project, or "" if the model has no package.
func (g Guess) PackageDir() string {
	if g.Kind == Example || g.Kind == Dockerfile {
		return ""
	}
	return cmp.Or(g.dir, ".")
}

// Private returns ignore-file lines that keep version history, passwords and keys out of the package. In the top two directory levels, it also
// recognises keys by their content.
func Private(files fs.FS) []string {
	lines := []string{".git", ".hg", ".svn", ".env", ".env.*", "*.env", ".envrc", ".netrc", ".ssh", ".aws", "*.key", "*.pem", "*.p12", "*.pfx",
		"id_rsa*", "id_ecdsa*", "id_ed25519*", "/token.txt"}
	key := regexp.MustCompile(`(?m)(\A|"private_key": *")-----BEGIN [A-Z ]*PRIVATE KEY|^AGE-SECRET-KEY-|^//\S+:_auth(Token)?=[^$]`)
	special := regexp.MustCompile(`[^\w./-]`)
	p := project{files: files}
	for _, name := range p.globRegularFiles("*", "*/*") {
		if key.MatchString(p.readFileOrEmpty(name)) {
			lines = append(lines, "/"+special.ReplaceAllString(name, "?"))
		}
	}
	return lines
}

// Ignore returns the text of the package's ignore file.
func (g Guess) Ignore(private []string) []byte {
	return []byte("# Files that are not sent to the cluster. The patterns work as in .gitignore.\n" +
		strings.Join(append([]string{"/" + ModelFile, "/*.vars.hcl"}, g.leaveOut...), "\n") +
		"\n\n# History, passwords and keys. To send one of these files anyway, add a line such as !ca.pem\n" + strings.Join(private, "\n") + "\n")
}

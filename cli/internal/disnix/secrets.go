package disnix

import (
	"regexp"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
)

const secretWords = `pass(word|wd|phrase)?|pwd?|secret|token|key|credentials?|masterauth`

var (
	secretName = regexp.MustCompile(`(?i)passw|secret|token|(` + secretWords + `)\d*$`)
	// inText finds a password inside a value: in a URL, a DSN of MySQL, an assignment or a long option.
	inText = regexp.MustCompile(`://[^/\s:]*:\S+@|:\S+@(tcp|unix)\(|(?i:(` + secretWords + `)["']?\s*[=:]\s*[^\s/]|-[\w.]*(` + secretWords + `)\s+[^\s/-])|PRIVATE KEY`)
	// placeName is the name of a setting that says where a password is.
	placeName = regexp.MustCompile(`(?i)(file|path|dir)$`)
)

// isSecret guesses whether a named value is a password or has one in it.
func isSecret(name, value string) bool {
	return value != "" && secretName.MatchString(name) && !placeName.MatchString(name) || inText.MatchString(value)
}

// expressions returns values as HCL, with a secret in place of each that has a password. owner begins the secrets' names.
func (c *converter) expressions(owner string, values map[string]string) map[string]string {
	out := map[string]string{}
	for name, value := range sorted(values) {
		if out[name] = hcltext.Quote(value); !isSecret(name, value) {
			continue
		}
		key := [3]string{owner, name, value}
		if c.secrets[key] == "" {
			c.secrets[key] = c.secretNames.add(strings.TrimLeft(ModelName(owner+"-"+name), "0123456789-"))
			c.note(ToDo, owner, "%s is not written into the model. Give its whole value to: isonomia secret set --system SYSTEM %s", name, c.secrets[key])
		}
		out[name] = "secret." + c.secrets[key]
	}
	return out
}

// withoutPasswords returns a command with a mark in place of each argument that has a password.
func (c *converter) withoutPasswords(s *service, command []string) []string {
	out := []string{command[0]}
	for i, arg := range command[1:] {
		if option := command[i]; inText.MatchString(arg) || !inText.MatchString(option) && inText.MatchString(option+" "+arg) {
			c.note(ToDo, s.name, "argument %d seems to contain a password, and is written as REMOVED. Pass the password as a secret in env or files", i+1)
			arg = "REMOVED"
		}
		out = append(out, arg)
	}
	return out
}

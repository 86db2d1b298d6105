package compose

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var (
	passwordNamePattern = lazyRegexp(`(?i)PASSWORD|PASSWD|PASSPHRASE|SECRET|TOKEN($|_)|(API|ACCESS|PRIVATE|AUTH|MASTER|ENCRYPTION)KEY|(DB|ROOT|ADMIN|USER|REQUIRE)(PASS|PW)$|` +
		`(^|[_.-])(PASS|PW|SALT|PEPPER|CREDENTIALS?|KEYS?|PSK|DSN|WEBHOOK)($|[_.-])|_PWD$`)
	// nonPasswordVariablePattern matches variable names that describe a password but do not hold one, such as DB_PASSWORD_FILE.
	nonPasswordVariablePattern = lazyRegexp(`(?i)_(FILE|PATH|DIR|NAME|USER|HOST|PORT|TYPE|MODE|LENGTH|SIZE|TTL|TIMEOUT|EXPIRY|ENABLED|VERSION|TAG|IMAGE)$|PUBLIC_?KEY`)
	harmlessValuePattern       = lazyRegexp(`^(?i:true|false|yes|no|on|off|0|1)$|^(\.\.?|~)/[\w./-]*$|^/(etc|run|var|srv|opt|home|usr|mnt|data|tmp|root|Users)/[\w./-]+$`)
	embeddedPasswordPattern    = lazyRegexp(`(?i)://[^/@:\s]*:[^@\s]+@|^\w+:\S+@tcp\(|(password|passwd|pwd|secret|token|api_?key)=[^\s;&]|PRIVATE KEY-----`)
	plainVariablePattern       = lazyRegexp(`\$\$|\$(\w+)|\$\{(\w+)\}`)
)

// password is a value that must not appear in the model. If value is empty, it refers to an external secret that the cluster already has.
type password struct{ scope, name, value string }

// variableTracker replaces passwords with random tokens before the Compose loader sees them. So a password can be found wherever it was substituted,
// equal text elsewhere is left alone, and no error message can quote it.
type variableTracker struct {
	secret, plain []string // the variables that x-isonomia explicitly declares secret or plain
	tokenPrefix   string
	token         *regexp.Regexp
	passwords     []password
	expanded      int             // the total bytes that variables have expanded to
	used          map[string]bool // the variables that were looked up
	unset         map[string]bool // the variables that the YAML files use, but that have no value
}

func newVariableTracker() *variableTracker {
	mark := "secret" + strings.ToLower(rand.Text())
	return &variableTracker{tokenPrefix: mark, used: map[string]bool{}, unset: map[string]bool{}, token: regexp.MustCompile(mark + `(\d+)x`)}
}

func (v *variableTracker) isPassword(name, value string) bool {
	switch {
	case strings.TrimSpace(v.token.ReplaceAllString(value, "")) == "" || slices.Contains(v.plain, name):
		return false
	case slices.Contains(v.secret, name) || embeddedPasswordPattern().MatchString(v.token.ReplaceAllString(value, " ")):
		return true
	}
	return passwordNamePattern().MatchString(name) && !nonPasswordVariablePattern().MatchString(name) && !harmlessValuePattern().MatchString(value)
}

// concealIfPassword returns a random placeholder token if the variable looks like a password, and otherwise the value itself.
func (v *variableTracker) concealIfPassword(scope, name, value string) string {
	if !v.isPassword(name, value) {
		return value
	}
	return v.placeholderForPassword(scope, name, value)
}

// placeholderForPassword returns a placeholder token for a password. Trailing newlines stay outside the token, because a node strips them from secrets.
func (v *variableTracker) placeholderForPassword(scope, name, value string) string {
	value = v.revealPasswords(value)
	pw := password{scope, name, strings.TrimRight(value, "\r\n")}
	if pw.value == "" {
		return value
	}
	return v.addPassword(pw) + value[len(pw.value):]
}

func (v *variableTracker) addPassword(pw password) (token string) {
	i := slices.Index(v.passwords, pw)
	if i < 0 {
		i, v.passwords = len(v.passwords), append(v.passwords, pw)
	}
	return fmt.Sprintf("%s%dx", v.tokenPrefix, i)
}

func (v *variableTracker) passwordForToken(token string) password {
	i, _ := strconv.Atoi(v.token.FindStringSubmatch(token)[1])
	return v.passwords[i]
}

func (v *variableTracker) revealPasswords(text string) string {
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return v.passwordForToken(token).value })
}

// replaceTokensWithVariableNames replaces each password token with ${NAME}, for use in messages.
func (v *variableTracker) replaceTokensWithVariableNames(text string) string {
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return "${" + v.passwordForToken(token).name + "}" })
}

// enforceExpansionLimit counts a variable's value towards maxExpandedBytes, because variables that refer to each other can grow exponentially.
func (p *Project) enforceExpansionLimit(value string) string {
	if p.variables.expanded += len(value); p.variables.expanded > maxExpandedBytes {
		p.addError(nil, "Nest fewer variables.", "the variables expand to more than %d MiB", maxExpandedBytes>>20)
		return ""
	}
	return value
}

// substituteVariables expands variables for the Compose loader. It conceals passwords too, because an included project's variables have no tokens yet.
func (p *Project) substituteVariables(text string, lookup template.Mapping) (string, error) {
	unset := map[string]bool{}
	out, err := template.Substitute(text, func(name string) (string, bool) {
		value, ok := lookup(name)
		if !ok {
			value, ok = p.deployedIncludeVariable(name)
		}
		unset[name] = !ok
		p.variables.used[name] = true
		return p.variables.concealIfPassword("", name, p.enforceExpansionLimit(value)), ok
	})
	for _, name := range variablesWithoutDefault(text) {
		p.variables.unset[name] = unset[name]
		if unset[name] && len(p.diagnostics) < maxDiagnostics {
			p.warnOfUnsetVariable(p.docs.findValuePosition(func(value string) bool { return value == text }),
				"Set the variable in .env, or write $$ for a literal dollar sign.", fmt.Sprintf("the variable %s is not set, so it is empty", name))
		}
	}
	p.docs.interpolated[text] = out
	return out, err
}

func variablesWithoutDefault(text string) (names []string) {
	for _, found := range plainVariablePattern().FindAllStringSubmatch(text, -1) {
		names = append(names, found[1]+found[2])
	}
	return names
}

// projectVariables returns the project's variables. The shell's variables override those of env files.
func (p *Project) projectVariables(opts Options, concealed bool) types.Mapping {
	shell, env := types.NewMapping(opts.Environ), types.Mapping{}
	for name, value := range shell {
		if concealed {
			shell[name] = p.variables.concealIfPassword("", name, value)
		}
	}
	if p.fromCluster {
		shell = p.restoreDeployedEnvFile(p.deployed.Shell, nil, shell)
	}
	for _, path := range opts.EnvFiles {
		before := env
		isNewFile := p.fromCluster && slices.Contains(p.namedEnvFiles, path)
		if kept, ok := p.deployedEnvFile(path, envFileForProject, ""); ok && !isNewFile {
			env = p.restoreDeployedEnvFile(kept.Values, shell, env)
		} else if file := p.readEnvFile(nil, path); concealed {
			env = p.parseEnvConcealingPasswords(file, shell, env)
		} else {
			env = p.parseEnv(file, shell, env)
		}
		switch {
		case isNewFile: // an --env-file for a stored project overrides all stored variables, and is not recorded as a project file
			maps.Copy(shell, changedValues(before, env))
		case concealed:
			p.loadedEnvFiles = append(p.loadedEnvFiles, loadedEnvFile{path: absPath(path), use: envFileForProject, values: changedValues(before, env)})
		}
	}
	if !concealed {
		return shell.Merge(env)
	}
	p.shell = shell.Merge(p.restoreUnsetPasswords(shell.Clone().Merge(env)))
	return p.shell.Clone().Merge(env)
}

func changedValues(before, after types.Mapping) types.Mapping {
	changed := after.Clone()
	maps.DeleteFunc(changed, func(name, value string) bool {
		earlier, wasSet := before[name]
		return wasSet && earlier == value
	})
	return changed
}

type envFile struct {
	path  string
	text  []byte
	scope string // the prefix for the names of the file's secrets
	raw   bool   // the env_file entry has "format: raw", so quotes and variables are not interpreted
}

func (p *Project) readEnvFile(at keyPath, path string) envFile {
	text, err := readTextFile(path)
	if err != nil {
		p.addError(at, "", "%v", err)
	}
	p.envFiles = append(p.envFiles, absPath(path))
	return envFile{path: path, text: text}
}

// parseEnv returns a copy of earlier, plus the variables of an env file. Its messages never quote the file, which may contain passwords.
func (p *Project) parseEnv(file envFile, outer, earlier types.Mapping) types.Mapping {
	env, unset := earlier.Clone(), map[string]bool{}
	lines := strings.Split(string(file.text), "\n")
	if file.raw {
		for _, line := range lines {
			if name, value, ok := strings.Cut(strings.TrimLeft(line, " \t"), "="); ok && !strings.HasPrefix(name, "#") {
				env[name] = value
			} else if value, ok := outer[name]; ok {
				env[name] = value
				p.variables.used[name] = true
			}
		}
		return env
	}
	err := dotenv.ParseWithFormat(bytes.NewReader(file.text), "", env, func(name string) (string, bool) {
		value, ok := outer[name]
		if !ok {
			value, ok = env[name]
		}
		unset[name] = unset[name] || !ok
		p.variables.used[name] = true
		return p.enforceExpansionLimit(value), ok
	}, "")
	if err != nil {
		p.reportEnvError(file.path, lines, err)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, "#") && slices.ContainsFunc(variablesWithoutDefault(line), func(name string) bool { return unset[name] }) {
			p.warnOfUnsetVariable(config.Range{File: file.path, Line: i + 1, Column: 1}, "If the dollar sign is part of the value, put the value in single quotes.",
				"this line uses a variable that is not set")
		}
	}
	return env
}

// parseEnvConcealingPasswords is like parseEnv, but replaces passwords with tokens. A second pass puts the tokens into values derived from passwords.
func (p *Project) parseEnvConcealingPasswords(file envFile, outer, earlier types.Mapping) types.Mapping {
	v, env, tokens := p.variables, p.parseEnv(file, outer, earlier), types.Mapping{}
	if v.expanded > maxExpandedBytes {
		return earlier
	}
	for name, value := range env {
		if v.isPassword(name, value) {
			tokens[name] = v.placeholderForPassword(file.scope, name, value)
		}
	}
	again := p.parseEnv(file, outer.Clone().Merge(tokens), earlier)
	for name, value := range env {
		if v.revealPasswords(again[name]) == v.revealPasswords(value) {
			env[name] = v.concealIfPassword(file.scope, name, again[name])
		} else { // the value uses a password that a later line redefines, so conceal all of it
			env[name] = v.placeholderForPassword(file.scope, name, value)
		}
	}
	return env
}

// serviceEnvironment returns a service's variables from its env_file and environment keys; environment takes precedence.
func (p *Project) serviceEnvironment(s *types.ServiceConfig) types.MappingWithEquals {
	at, given, env := keyPath{"services", s.Name}, s.Environment.ToMapping(), types.Mapping{}
	maps.Copy(p.variables.used, p.inheritedVariables(s.Environment))
	for name, value := range given {
		if !p.variables.isPassword(name, value) {
			continue
		}
		// Conceal the value unless it is a literal in the YAML file: it may come from a variable whose name does not look like a password.
		if n := p.docs.exactNode(at.withKeys("environment", name)); n == nil || n.Value == name || n.Value == "" || p.docs.interpolatedText(n) != strings.ReplaceAll(n.Value, "$$", "$") {
			given[name] = p.variables.placeholderForPassword(s.Name, name, value)
		}
	}
	for _, f := range s.EnvFiles {
		before := env
		switch kept, isKept := p.deployedEnvFile(f.Path, envFileForService, s.Name); {
		case isKept:
			env = p.restoreDeployedEnvFile(kept.Values, p.shell, env)
			p.envFiles = append(p.envFiles, f.Path)
		case !bool(f.Required) && (p.fromCluster || !isFile(f.Path)):
			continue
		case p.fromCluster:
			p.addError(at.withKeys("env_file"), "Deploy from a checkout of the project that has this env file.", "the last deployment did not read %s, so the cluster has no copy of that env file", p.storedPathKey(f.Path))
		default:
			env = p.parseEnvConcealingPasswords(p.serviceEnvFile(s, f), p.spec.Environment.Clone().Merge(given), env)
		}
		p.loadedEnvFiles = append(p.loadedEnvFiles, loadedEnvFile{path: f.Path, use: envFileForService, service: s.Name, values: changedValues(before, env)})
	}
	maps.DeleteFunc(env, func(name, _ string) bool { _, overridden := s.Environment[name]; return overridden })
	return given.Merge(env).ToMappingWithEquals()
}

func (p *Project) serviceEnvFile(s *types.ServiceConfig, f types.EnvFile) envFile {
	at := keyPath{"services", s.Name, "env_file"}
	file := p.readEnvFile(at, f.Path)
	if file.raw = f.Format == "raw"; !file.raw && f.Format != "" {
		p.addError(at.withKeys("format"), "Write format: raw, or remove format.", "an env file cannot have the format %q", f.Format)
	}
	if f.Path != filepath.Join(p.Dir, ".env") {
		file.scope = s.Name
	}
	return file
}

var invalidSecretCharPattern = lazyRegexp(`^[^A-Za-z]+|[^\w-]+`)

// toValidSecretName converts name to a valid secret name, short enough to take a numeric suffix.
func toValidSecretName(name string) string {
	const room = 6
	if state.ValidSecret(name) && len(name) <= state.MaxNameLength-room {
		return name
	}
	if name = strings.Trim(invalidSecretCharPattern().ReplaceAllString(name, "-"), "-"); name == "" {
		return "value"
	}
	return name[:min(len(name), state.MaxNameLength-room)]
}

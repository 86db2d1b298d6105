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
	passwordName = pattern(`(?i)PASSWORD|PASSWD|PASSPHRASE|SECRET|TOKEN($|_)|(API|ACCESS|PRIVATE|AUTH|MASTER|ENCRYPTION)KEY|(DB|ROOT|ADMIN|USER|REQUIRE)(PASS|PW)$|` +
		`(^|[_.-])(PASS|PW|SALT|PEPPER|CREDENTIALS?|KEYS?|PSK|DSN|WEBHOOK)($|[_.-])|_PWD$`)
	// settingName matches what only says something about a password.
	settingName = pattern(`(?i)_(FILE|PATH|DIR|NAME|USER|HOST|PORT|TYPE|MODE|LENGTH|SIZE|TTL|TIMEOUT|EXPIRY|ENABLED|VERSION|TAG|IMAGE)$|PUBLIC_?KEY`)
	noPassword  = pattern(`^(?i:true|false|yes|no|on|off|0|1)$|^(\.\.?|~)/[\w./-]*$|^/(etc|run|var|srv|opt|home|usr|mnt|data|tmp|root|Users)/[\w./-]+$`)
	hasPassword = pattern(`(?i)://[^/@:\s]*:[^@\s]+@|^\w+:\S+@tcp\(|(password|passwd|pwd|secret|token|api_?key)=[^\s;&]|PRIVATE KEY-----`)
	reference   = pattern(`\$\$|\$(\w+)|\$\{(\w+)\}`)
)

// password is a value that must not appear in the model. Without a value it is a secret that the cluster has.
type password struct{ scope, name, value string }

// variables replaces passwords by tokens before the loader sees them. So they are found again wherever interpolation has
// put them, other text that happens to equal one stays, and no error can quote one.
type variables struct {
	secret, plain []string // names for which x-isonomia decides
	mark          string
	token         *regexp.Regexp
	passwords     []password
	expanded      int             // bytes
	used          map[string]bool // the variables that were looked up
	unset         map[string]bool // those of them that the YAML files use, and that have no value
}

func newVariables() *variables {
	mark := "secret" + strings.ToLower(rand.Text())
	return &variables{mark: mark, used: map[string]bool{}, unset: map[string]bool{}, token: regexp.MustCompile(mark + `(\d+)x`)}
}

func (v *variables) isPassword(name, value string) bool {
	switch {
	case strings.TrimSpace(v.token.ReplaceAllString(value, "")) == "" || slices.Contains(v.plain, name):
		return false
	case slices.Contains(v.secret, name) || hasPassword().MatchString(v.token.ReplaceAllString(value, " ")):
		return true
	}
	return passwordName().MatchString(name) && !settingName().MatchString(name) && !noPassword().MatchString(value)
}

// conceal returns a token in place of a value that looks like a password.
func (v *variables) conceal(scope, name, value string) string {
	if !v.isPassword(name, value) {
		return value
	}
	return v.tokenFor(scope, name, value)
}

// tokenFor leaves final newlines outside the token, because a node strips them from a secret.
func (v *variables) tokenFor(scope, name, value string) string {
	value = v.reveal(value)
	pw := password{scope, name, strings.TrimRight(value, "\r\n")}
	if pw.value == "" {
		return value
	}
	return v.add(pw) + value[len(pw.value):]
}

func (v *variables) add(pw password) (token string) {
	i := slices.Index(v.passwords, pw)
	if i < 0 {
		i, v.passwords = len(v.passwords), append(v.passwords, pw)
	}
	return fmt.Sprintf("%s%dx", v.mark, i)
}

func (v *variables) lookUp(token string) password {
	i, _ := strconv.Atoi(v.token.FindStringSubmatch(token)[1])
	return v.passwords[i]
}

func (v *variables) reveal(text string) string {
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return v.lookUp(token).value })
}

// named returns a text for messages, with ${NAME} for each password.
func (v *variables) named(text string) string {
	return v.token.ReplaceAllStringFunc(text, func(token string) string { return "${" + v.lookUp(token).name + "}" })
}

// expand counts a use of a variable. Variables that use each other can grow exponentially.
func (p *Project) expand(value string) string {
	if p.variables.expanded += len(value); p.variables.expanded > maxExpanded {
		p.fail(nil, "Nest fewer variables.", "the variables expand to more than %d MiB", maxExpanded>>20)
		return ""
	}
	return value
}

// substitute interpolates for the loader. An included project has variables that were not concealed yet.
func (p *Project) substitute(text string, lookup template.Mapping) (string, error) {
	unset := map[string]bool{}
	out, err := template.Substitute(text, func(name string) (string, bool) {
		value, ok := lookup(name)
		if !ok {
			value, ok = p.includedValue(name)
		}
		unset[name] = !ok
		p.variables.used[name] = true
		return p.variables.conceal("", name, p.expand(value)), ok
	})
	for _, name := range withoutDefault(text) {
		p.variables.unset[name] = unset[name]
		if unset[name] && len(p.diagnostics) < maxDiagnostics {
			p.add(config.SeverityWarning, p.docs.search(func(value string) bool { return value == text }),
				"Set the variable in .env, or write $$ for a literal dollar sign.", fmt.Sprintf("the variable %s is not set, so it is empty", name))
		}
	}
	p.docs.interpolated[text] = out
	return out, err
}

// withoutDefault returns the variables that a text uses as $NAME or ${NAME}.
func withoutDefault(text string) (names []string) {
	for _, found := range reference().FindAllStringSubmatch(text, -1) {
		names = append(names, found[1]+found[2])
	}
	return names
}

// environment returns the variables of the project. Those of the shell override those of files.
func (p *Project) environment(opts Options, concealed bool) types.Mapping {
	shell, env := types.NewMapping(opts.Environ), types.Mapping{}
	for name, value := range shell {
		if concealed {
			shell[name] = p.variables.conceal("", name, value)
		}
	}
	if p.fromCluster {
		shell = p.restoreEnv(p.deployed.Shell, nil, shell)
	}
	for _, path := range opts.EnvFiles {
		before := env
		isNewFile := p.fromCluster && slices.Contains(p.namedEnvFiles, path)
		if kept, ok := p.keptEnvFile(path, forProject, ""); ok && !isNewFile {
			env = p.restoreEnv(kept.Values, shell, env)
		} else if file := p.readEnvFile(nil, path); concealed {
			env = p.concealedEnv(file, shell, env)
		} else {
			env = p.parseEnv(file, shell, env)
		}
		switch {
		case isNewFile: // it overrides all stored variables, and is not a file of the project
			maps.Copy(shell, changedValues(before, env))
		case concealed:
			p.readEnvs = append(p.readEnvs, readEnv{path: absolute(path), use: forProject, values: changedValues(before, env)})
		}
	}
	if !concealed {
		return shell.Merge(env)
	}
	p.shell = shell.Merge(p.unsetSecrets(shell.Clone().Merge(env)))
	return p.shell.Clone().Merge(env)
}

// changedValues returns the variables that an env file has added or changed.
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
	scope string // is put before the names of its secrets
	raw   bool   // no quotes, no interpolation
}

func (p *Project) readEnvFile(at place, path string) envFile {
	text, err := readText(path)
	if err != nil {
		p.fail(at, "", "%v", err)
	}
	p.envFiles = append(p.envFiles, absolute(path))
	return envFile{path: path, text: text}
}

// parseEnv returns earlier with the variables of a file. Its messages quote nothing of the file.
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
		return p.expand(value), ok
	}, "")
	if err != nil {
		p.add(config.SeverityError, lineIn(file.path, err), "Write NAME=VALUE, close all quotes, and put a value with a dollar sign in single quotes.", "this env file cannot be read")
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, "#") && slices.ContainsFunc(withoutDefault(line), func(name string) bool { return unset[name] }) {
			p.add(config.SeverityWarning, config.Range{File: file.path, Line: i + 1, Column: 1}, "If the dollar sign is part of the value, put the value in single quotes.",
				"this line uses a variable that is not set")
		}
	}
	return env
}

// concealedEnv is parseEnv with tokens for passwords. A second pass puts them into the values that are made from passwords.
func (p *Project) concealedEnv(file envFile, outer, earlier types.Mapping) types.Mapping {
	v, env, tokens := p.variables, p.parseEnv(file, outer, earlier), types.Mapping{}
	if v.expanded > maxExpanded {
		return earlier
	}
	for name, value := range env {
		if v.isPassword(name, value) {
			tokens[name] = v.tokenFor(file.scope, name, value)
		}
	}
	again := p.parseEnv(file, outer.Clone().Merge(tokens), earlier)
	for name, value := range env {
		if v.reveal(again[name]) == v.reveal(value) {
			env[name] = v.conceal(file.scope, name, again[name])
		} else { // it uses a password that is set again further down
			env[name] = v.tokenFor(file.scope, name, value)
		}
	}
	return env
}

// serviceEnvironment merges env_file and environment.
func (p *Project) serviceEnvironment(s *types.ServiceConfig) types.MappingWithEquals {
	at, given, env := place{"services", s.Name}, s.Environment.ToMapping(), types.Mapping{}
	maps.Copy(p.variables.used, p.passedOn(s.Environment))
	for name, value := range given {
		if !p.variables.isPassword(name, value) {
			continue
		}
		// The value may come from a variable with a harmless name.
		if n := p.docs.written(at.in("environment", name)); n == nil || n.Value == name || n.Value == "" || p.docs.text(n) != strings.ReplaceAll(n.Value, "$$", "$") {
			given[name] = p.variables.tokenFor(s.Name, name, value)
		}
	}
	for _, f := range s.EnvFiles {
		before := env
		switch kept, isKept := p.keptEnvFile(f.Path, forService, s.Name); {
		case isKept:
			env = p.restoreEnv(kept.Values, p.shell, env)
			p.envFiles = append(p.envFiles, f.Path)
		case !bool(f.Required) && (p.fromCluster || !isFile(f.Path)):
			continue
		case p.fromCluster:
			p.fail(at.in("env_file"), "Deploy from a checkout of the project that has this env file.", "the last deployment did not read %s, so the cluster has no copy of that env file", p.stored(f.Path))
		default:
			env = p.concealedEnv(p.serviceEnvFile(s, f), p.spec.Environment.Clone().Merge(given), env)
		}
		p.readEnvs = append(p.readEnvs, readEnv{path: f.Path, use: forService, service: s.Name, values: changedValues(before, env)})
	}
	maps.DeleteFunc(env, func(name, _ string) bool { _, overridden := s.Environment[name]; return overridden })
	return given.Merge(env).ToMappingWithEquals()
}

func (p *Project) serviceEnvFile(s *types.ServiceConfig, f types.EnvFile) envFile {
	at := place{"services", s.Name, "env_file"}
	file := p.readEnvFile(at, f.Path)
	if file.raw = f.Format == "raw"; !file.raw && f.Format != "" {
		p.fail(at.in("format"), "Write format: raw, or remove format.", "an env file cannot have the format %q", f.Format)
	}
	if f.Path != filepath.Join(p.Dir, ".env") {
		file.scope = s.Name
	}
	return file
}

var notInSecretName = pattern(`^[^A-Za-z]+|[^\w-]+`)

// secretName returns a name that the cluster accepts, with room for a number.
func secretName(name string) string {
	const room = 6
	if state.ValidSecret(name) && len(name) <= state.MaxNameLength-room {
		return name
	}
	if name = strings.Trim(notInSecretName().ReplaceAllString(name, "-"), "-"); name == "" {
		return "value"
	}
	return name[:min(len(name), state.MaxNameLength-room)]
}

// Package database handles database servers that users run from container images: it recognises them, checks that they can open the existing data,
// and queries them with their own client programs. It reaches a container only through a Session or Files.
//
// An image may be set up in unforeseen ways, so only clear evidence marks its data as bad. In doubt the result is ErrNoAccess, and callers treat the
// data as plain files.
package database

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Program is the command, environment and volumes of a container, with the defaults of its image filled in.
type Program struct {
	Named      state.Engine // the database engine that the model names explicitly, if any
	Entrypoint []string
	Command    []string
	Default    []string // the image's default command (CMD)
	Env        map[string]string
	Dir        string
	Volumes    []state.Bind
}

// Server describes a database server that runs from a container image.
type Server struct {
	Engine  state.Engine
	DataDir string       // the path inside the container
	Volume  state.Bind   // the volume that contains DataDir
	Volumes []state.Bind // all that the container has

	scripted bool // true if the command is a shell script, whose last command is args
	args     []string
	env      map[string]string
	dir      string
}

// databaseEngine is the behaviour that differs between PostgreSQL, MySQL and Redis servers.
type databaseEngine interface {
	serverProgramNames() []string
	defaultPort() int
	dataDir(Server) string
	// reasonCannotOpenData returns why the server cannot open the existing data, or "" unless that is known for certain.
	reasonCannotOpenData(Server, Files) string
	ping(context.Context, Session) Answer
	flushToDisk(context.Context, Session) error
	verifyByReadingAllData(context.Context, Session) error
	// corruptionMessages returns lower-case substrings of the server's error messages that indicate damaged data.
	corruptionMessages() []string
}

var engines = map[state.Engine]databaseEngine{state.EnginePostgreSQL: postgreSQL{}, state.EngineMySQL: mySQL{}, state.EngineRedis: redis{}}

// Engine returns the database server that the program starts, or "" if it starts none.
func (p Program) Engine() state.Engine {
	engine := p.Named
	if words := p.effectiveCommand(); engine == "" && len(words) > 0 && !slices.Contains(words, "--sentinel") {
		engine = EngineOf(words[0])
	}
	if engines[engine] == nil {
		return ""
	}
	return engine
}

// Recognise detects a container that starts a database server and keeps its data in a volume. If the model names the engine, a volume suffices.
func Recognise(p Program) (s Server, ok bool) {
	s = Server{Engine: p.Engine(), Volumes: p.Volumes, scripted: len(p.Command) > 0 && isShell(p.Command[0]), args: p.effectiveCommand(), env: p.Env, dir: p.Dir}
	e, known := engines[s.Engine]
	if !known {
		return Server{}, false
	}
	if s.DataDir = path.Clean(e.dataDir(s)); !path.IsAbs(s.DataDir) {
		s.DataDir = path.Join(p.Dir, s.DataDir)
	}
	i, _ := VolumeAt(p.Volumes, s.DataDir)
	if i < 0 && p.Named != "" {
		i = slices.IndexFunc(p.Volumes, func(v state.Bind) bool { return !v.ReadOnly })
	}
	if i < 0 || p.Volumes[i].ReadOnly {
		return Server{}, false
	}
	s.Volume = p.Volumes[i]
	return s, true
}

// PlaceInVolume returns the path of the database's data directory relative to the root of its volume, if it lies in that volume.
func (s Server) PlaceInVolume() (place string, inside bool) {
	i, below := VolumeAt([]state.Bind{s.Volume}, s.DataDir)
	return path.Join(s.Volume.Subpath, below), i == 0
}

// HasInitScripts reports whether a path is where database images look for scripts that initialise a new database. The images never write there.
func HasInitScripts(at string) bool {
	return strings.HasPrefix(path.Clean(at)+"/", "/docker-entrypoint-initdb.d/")
}

// EngineOf returns the database engine that a program name belongs to, or "" if the program is no known database server.
func EngineOf(program string) state.Engine {
	for name, e := range engines {
		if slices.Contains(e.serverProgramNames(), path.Base(program)) {
			return name
		}
	}
	return ""
}

// VolumeAt returns the index of the innermost volume that contains a cleaned path, or -1 if none does, and the path relative to that volume.
func VolumeAt(volumes []state.Bind, at string) (index int, below string) {
	index = -1
	for i, v := range volumes {
		if rest, inside := strings.CutPrefix(at+"/", v.At+"/"); inside && (index < 0 || len(v.At) > len(volumes[index].At)) {
			index, below = i, path.Clean(rest)
		}
	}
	return index, below
}

// effectiveCommand returns the program and arguments that the image's entry point will finally run.
func (p Program) effectiveCommand() []string {
	words := p.Command
	if len(p.Entrypoint) > 0 && (EngineOf(p.Entrypoint[0]) != "" || isShell(p.Entrypoint[0]) && slices.Contains(p.Entrypoint, "-c")) {
		words = slices.Concat(p.Entrypoint, words)
	}
	if len(words) > 2 && isShell(words[0]) && strings.HasSuffix(words[1], "c") {
		words = lastCommandOfScript(words[2], p.Env)
	}
	for len(words) > 0 && (words[0] == "exec" || path.Base(words[0]) == "docker-entrypoint.sh") {
		words = words[1:]
	}
	if onlyOptions := len(words) > 0 && (strings.HasPrefix(words[0], "-") || isConfigFile(words[0])); onlyOptions && len(p.Default) > 0 {
		return slices.Concat(p.Default[:1], words)
	}
	return words
}

func isShell(program string) bool {
	return slices.Contains([]string{"sh", "bash", "ash", "dash"}, path.Base(program))
}

func isConfigFile(word string) bool { return strings.HasSuffix(word, ".conf") }

const maxScriptBytes = 16 << 10

var shellWordPattern = startup.LazyRegexp(`"[^"]*"|'[^']*'|&&|[;\n]|[^\s;]+`)

// lastCommandOfScript returns the words of the last command in a simple shell script. It handles variables, and quotes around whole words.
func lastCommandOfScript(script string, env map[string]string) (words []string) {
	if len(script) > maxScriptBytes {
		return nil
	}
	for _, word := range shellWordPattern().FindAllString(strings.ReplaceAll(strings.TrimRight(script, "; \t\n"), "\\\n", " "), -1) {
		switch {
		case word == "&&" || word == ";" || word == "\n":
			words = nil
		case word[0] == '\'':
			words = append(words, strings.Trim(word, "'"))
		default:
			words = append(words, os.Expand(strings.Trim(word, `"`), func(name string) string {
				name, _, _ = strings.Cut(name, ":")
				return env[name]
			}))
		}
	}
	return words
}

// commandLineOption returns the last value of an argument that is written as NAME VALUE or NAME=VALUE.
func (s Server) commandLineOption(names ...string) (value string) {
	for i, arg := range s.args {
		if end := strings.IndexAny(arg, "= "); end > 0 && slices.Contains(names, arg[:end]) {
			value = arg[end+1:]
		} else if slices.Contains(names, arg) && i+1 < len(s.args) {
			value = s.args[i+1]
		}
	}
	return value
}

// ShowsDamage reports whether the output of the database server or its client programs says that the data is damaged.
func (s Server) ShowsDamage(output string) bool {
	return containsAnyFold(output, engines[s.Engine].corruptionMessages()...)
}

func containsAnyFold(text string, signs ...string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(text, sign) })
}

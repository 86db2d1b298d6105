package scaffold

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	frame = `# This model tells Isonomia how to run the project. isonomia init guessed it, so check and edit it.
# Isonomia's docs/models/MODEL.md describes the language.

# system = %[1]q # separates this project from others in the cluster

expose = "cluster" # only this project's services can connect to a port, unless the port says "public"

service %[1]q {
%[2]s}
`
	example = `type = "process"
# package = "./app" # a directory with your program

port "http" {
%saccept = "nowait" # a process for each connection; remove this for a server
}
run {
# A server gets its port as in ["bin/server", "--port", self.port.http].
command = ["sh", "-c", "sed -n '/^.$/q'; printf 'HTTP/1.0 200 OK\\r\\n\\r\\nHello from ${self.node}\\n'"]
}
`
	imageVariable = `
# Each deploy builds the image on this computer. The value may also be an image in a registry, or a file from docker save.
variable "image" {
default = "./%s"
}
`
	image = `type = "image"
image = var.image
%s# isolation = "container" # if the image must start as root, as under Docker; the nodes then need runc

port "http" {
%sto = %d # where the program in the image listens
}
run {
env = %s
}
`
	ingress = `
# Every node serves this host name over HTTPS.
ingress %s {
%s}
`
	database = `
service %q {
type = "postgresql-database"
}

service %q {
type = "postgresql"
replicas = %d # standbys on other nodes; a standby takes over if the server's node fails
}
`
)

// fromModel has the expressions for the variables that a command may use without a shell.
var fromModel = map[string]string{"$PORT": "self.port.http", "$HOST": "self.host", "$LISTEN": "hostport(self.host, self.port.http)"}

// Model returns the text of ModelFile.
func (g Guess) Model() []byte {
	var body, rest string
	switch {
	case g.onlyFiles:
		body = g.packaged(types.Package) + g.buildBlock()
	case g.Kind == Example:
		body = fmt.Sprintf(example, g.sharedPort())
	case g.Kind == Dockerfile:
		body = fmt.Sprintf(image, g.dependsOn(), g.sharedPort(), g.fixedPort, g.env(fmt.Sprint("PORT = ", g.fixedPort)))
		rest = fmt.Sprintf(imageVariable, g.dockerfile)
	default:
		body = g.program(types.Process, "")
	}
	if !g.onlyFiles {
		body += g.healthBlock() + "\n# instances = 2 # each instance runs on a different node\n"
	}
	if g.opts.Host != "" {
		rest += fmt.Sprintf(ingress, literal(g.opts.Host), g.route())
	}
	return config.Format([]byte(fmt.Sprintf(frame, g.Service, body) + rest + g.companions()))
}

// route returns the body of the ingress.
func (g Guess) route() string {
	const uploads = "buffer_uploads = true # slow clients do not block a worker; remove this if the program needs request bodies as they arrive\n"
	name := literal(g.Service)
	switch {
	case g.onlyFiles:
		return "files = " + name + "\ncompress = true\n# fallback = \"index.html\" # for a single-page application\n"
	case g.wsgi:
		return "service = " + name + "\n" + uploads + "buffer_requests = \"10MiB\" # under WSGI, a request body without a Content-Length can arrive empty\n"
	}
	return "service = " + name + "\n" + uploads
}

func (g Guess) packaged(typ string) string {
	return fmt.Sprintf("type = %q\npackage = %q # the files that .isonomiaignore lists are left out\n", typ, relative(g.PackageDir()))
}

// program returns the body of a service that runs the command. more are further attributes.
func (g Guess) program(typ, more string) string {
	body := g.packaged(typ)
	if g.requires != "" {
		body += fmt.Sprintf("requires = [%q] # the service runs only on nodes that have this program\n", g.requires)
	}
	return body + g.dependsOn() + more + "\n" + g.buildBlock() + g.portBlock() + g.runBlock()
}

// names has those of a model's services.
type names map[string]bool

// take returns a name that no other service has.
func (taken names) take(wanted string) string {
	name := Name(wanted)
	for i := 2; taken[name]; i++ {
		name = fmt.Sprintf("%.50s%d", Name(wanted), i)
	}
	taken[name] = true
	return name
}

func (g Guess) databaseName() string { return names{g.Service: true}.take("db") }

// companions returns the services beside the main one: workers, the migration and the database.
func (g Guess) companions() (text string) {
	taken, users := names{g.Service: true, g.databaseName(): true}, []string{literal(g.Service)}
	add := func(comment, name, typ, command, more string) {
		other := g
		other.command, other.noPort = command, true
		text += fmt.Sprintf("\n# %s\nservice %q {\n%s}\n", comment, name, other.program(typ, more))
	}
	for _, worker := range g.workers {
		name := taken.take(worker.name)
		add("This service comes from a line of the Procfile.", name, types.Process, worker.command, "")
		users = append(users, literal(name))
	}
	if g.migrate != "" {
		add("This job runs before each new version starts. If the job fails, the old version keeps running.", taken.take("migrate"), types.Job, g.migrate, "before = ["+strings.Join(users, ", ")+"]\n")
	}
	if g.opts.Database {
		text += fmt.Sprintf(database, g.databaseName(), taken.take("postgres"), g.opts.Replicas)
	}
	return text
}

func (g Guess) dependsOn() string {
	if !g.opts.Database {
		return ""
	}
	return fmt.Sprintf("depends_on = [%q]\n", g.databaseName())
}

func (g Guess) exposure() string {
	if g.opts.Host != "" {
		return "expose = \"cluster\" # outside clients connect through the ingress\n"
	}
	return "expose = \"public\"\n"
}

func (g Guess) sharedPort() string {
	if g.opts.Host != "" {
		return g.exposure()
	}
	return g.exposure() + "assign = \"shared\" # every node accepts connections on the same port; isonomia ports shows the number\n"
}

func (g Guess) lacksCheck() bool {
	return g.health == "" && !g.noPort && !g.imageCheck && !g.onlyFiles && g.Kind != Example
}

// healthBlock writes no check of the port alone: that is the default, and a block would end the comparison of published versions.
func (g Guess) healthBlock() string {
	const why = "# A new version gets requests only after this path answers with a status below 400.\n"
	switch {
	case g.lacksCheck():
		return why + "# health { http = \"/\" }\n"
	case g.health == "" || g.noPort:
		return ""
	case g.opts.Host != "":
		return why + "health {\nhttp = " + literal(g.health) + "\nhost = " + literal(strings.Replace(g.opts.Host, "*", "www", 1)) + "\n}\n"
	}
	return why + "health {\nhttp = " + literal(g.health) + "\n}\n"
}

// env returns the given variables, and those that all services of the project get, as an object; "" if there are none.
func (g Guess) env(all ...string) string {
	if setting := map[Kind]string{Node: `NODE_ENV = "production"`, Python: `PYTHONUNBUFFERED = "1"`}[g.Kind]; setting != "" {
		all = append(all, setting)
	}
	if g.settings != "" {
		all = append(all, "DJANGO_SETTINGS_MODULE = "+literal(settingsModule), "ALLOWED_HOSTS = "+literal(cmp.Or(strings.TrimPrefix(g.opts.Host, "*"), "*")))
	}
	if g.opts.Database {
		all = append(all, "DATABASE_URL = dep."+g.databaseName()+".url")
	}
	const onOneLine = 3
	switch {
	case len(all) == 0:
		return ""
	case len(all) > onOneLine:
		return "{\n" + strings.Join(all, "\n") + "\n}"
	}
	return "{ " + strings.Join(all, ", ") + " }"
}

// Listening says what the model assumes of the program's port, or "" if it assumes nothing.
func (g Guess) Listening() string {
	switch {
	case g.noPort || g.Kind == Example || strings.Contains(g.command, "$PORT") || strings.Contains(g.command, "$LISTEN"):
		return ""
	case g.fixedPort != 0:
		return fmt.Sprintf("The program must listen on port %d.", g.fixedPort)
	}
	return "The program must listen on $PORT. If it does not, see the model's port block."
}

func (g Guess) buildBlock() string {
	if g.build == nil {
		return ""
	}
	text := "# The build runs on a node, in a copy of the source. The directory $out becomes the package.\nbuild {\n" +
		"command = " + inShell(strings.Join(g.build, " && ")) + "\n"
	if g.network {
		text += "network = true # to download dependencies\n"
	}
	return text + "}\n"
}

func (g Guess) portBlock() string {
	switch {
	case g.noPort:
		return ""
	case g.fixedPort != 0:
		return fmt.Sprintf("# Once the program reads $PORT, remove listen, so that updates do not interrupt the service.\n"+
			"port \"http\" {\n%sassign = %d\nlisten = \"service\"\n}\n", g.exposure(), g.fixedPort)
	case g.Listening() != "":
		return "# For a program with a fixed port, write assign = NUMBER and listen = \"service\".\n" +
			"# For a program without a port, remove this block and PORT.\nport \"http\" {\n" + g.sharedPort() + "}\n"
	}
	return "port \"http\" {\n" + g.sharedPort() + "}\n"
}

func (g Guess) runBlock() string {
	command := g.arguments()
	var env []string
	if !g.noPort && g.Kind != Static {
		env = append(env, "PORT = self.port.http")
	}
	if !g.noPort && g.settings != "" {
		env = append(env, `WEB_CONCURRENCY = "3" # the number of worker processes; each answers one request at a time`)
	}
	for _, variable := range []string{"$HOST", "$LISTEN"} {
		if !g.noPort && strings.Contains(command, variable) {
			env = append(env, variable[1:]+" = "+fromModel[variable])
		}
	}
	text := "# The package is read-only. Keep data in $STATE_DIRECTORY, and add state {} to have it backed up.\nrun {\ncommand = " + command + "\n"
	if object := g.env(env...); object != "" {
		text += "env = " + object + "\n"
	}
	if g.build == nil {
		text += "templates = false # *.tmpl files stay as they are\n"
	}
	return text + "}\n"
}

// arguments returns the command as a list. It uses a shell only for the shell's syntax, or to search the built programs.
func (g Guess) arguments() string {
	words := strings.Fields(g.command)
	simple := len(words) > 0 && !strings.Contains(words[0], "=") && !strings.ContainsAny(g.command, ";&|(\n")
	needsShell := func(word string) bool { return !shellword.IsPlain(word) && (g.noPort || fromModel[word] == "") }
	if simple && !slices.ContainsFunc(words, needsShell) && (g.bin == "" || words[0] == "node" || strings.HasPrefix(words[0], g.bin+"/")) {
		for i, word := range words {
			words[i] = cmp.Or(fromModel[word], literal(word))
		}
		return "[" + strings.Join(words, ", ") + "]"
	}
	line := g.command
	if simple && words[0] != "exec" {
		line = "exec " + line // so that the program gets the signal to stop
	}
	if g.bin != "" {
		line = "PATH=$PWD/" + g.bin + ":$PATH; " + line
	}
	return inShell(line)
}

func inShell(line string) string { return `["sh", "-c", ` + literal(line) + "]" }

func literal(text string) string {
	return hcltext.Quote(strings.ToValidUTF8(text, "?"))
}

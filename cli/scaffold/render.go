package scaffold

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

const (
	modelTemplate = `# This model tells Isonomia how to run the project. isonomia init guessed it, so check and edit it.
# Isonomia's docs/models/MODEL.md describes the language.

# system = %[1]q # separates this project from others in the cluster

expose = "cluster" # only this project's services can connect to a port, unless the port says "public"

service %[1]q {
%[2]s}
`
	exampleServiceTemplate = `type = "process"
# package = "./app" # a directory with your program

port "http" {
%saccept = "nowait" # a process for each connection; remove this for a server
}
run {
# A server gets its port as in ["bin/server", "--port", self.port.http].
command = ["sh", "-c", "sed -n '/^.$/q'; printf 'HTTP/1.0 200 OK\\r\\n\\r\\nHello from ${self.node}\\n'"]
}
`
	imageVariableTemplate = `
# Each deploy builds the image on this computer. The value may also be an image in a registry, or a file from docker save.
variable "image" {
default = "./%s"
}
`
	imageServiceTemplate = `type = "image"
image = var.image
%s# isolation = "container" # if the image must start as root, as under Docker; the nodes then need runc

port "http" {
%sto = %d # where the program in the image listens
}
run {
env = %s
}
`
	ingressTemplate = `
# Every node serves this host name over HTTPS.
ingress %s {
%s}
`
	databaseTemplate = `
service %q {
type = "postgresql-database"
}

service %q {
type = "postgresql"
replicas = %d # standbys on other nodes; a standby takes over if the server's node fails
}
`
)

// shellVariableToModelExpr maps the shell variables that a command may use to model expressions, so that the command needs no shell.
var shellVariableToModelExpr = map[string]string{"$PORT": "self.port.http", "$HOST": "self.host", "$LISTEN": "hostport(self.host, self.port.http)"}

// Model returns the HCL text of the generated model file (ModelFile).
func (g Guess) Model() []byte {
	var body, rest string
	switch {
	case g.onlyFiles:
		body = g.typeAndPackageAttributes(types.Package) + g.buildBlockHCL()
	case g.Kind == Example:
		body = fmt.Sprintf(exampleServiceTemplate, g.sharedPortAttributes())
	case g.Kind == Dockerfile:
		body = fmt.Sprintf(imageServiceTemplate, g.dependsOnAttribute(), g.sharedPortAttributes(), g.fixedPort, g.envVariablesHCL(fmt.Sprint("PORT = ", g.fixedPort)))
		rest = fmt.Sprintf(imageVariableTemplate, g.dockerfile)
	default:
		body = g.serviceBlockBody(types.Process, "")
	}
	if !g.onlyFiles {
		body += g.healthBlockHCL() + "\n# instances = 2 # each instance runs on a different node\n"
	}
	if g.opts.Host != "" {
		rest += fmt.Sprintf(ingressTemplate, hclString(g.opts.Host), g.ingressBlockBody())
	}
	return config.Format([]byte(fmt.Sprintf(modelTemplate, g.Service, body) + rest + g.additionalServiceBlocks()))
}

func (g Guess) ingressBlockBody() string {
	const uploads = "buffer_uploads = true # slow clients do not block a worker; remove this if the program needs request bodies as they arrive\n"
	name := hclString(g.Service)
	switch {
	case g.onlyFiles:
		return "files = " + name + "\ncompress = true\n# fallback = \"index.html\" # for a single-page application\n"
	case g.wsgi:
		return "service = " + name + "\n" + uploads + "buffer_requests = \"10MiB\" # under WSGI, a request body without a Content-Length can arrive empty\n"
	}
	return "service = " + name + "\n" + uploads
}

func (g Guess) typeAndPackageAttributes(typ string) string {
	return fmt.Sprintf("type = %q\npackage = %q # the files that .isonomiaignore lists are left out\n", typ, withDotSlash(g.PackageDir()))
}

// serviceBlockBody returns the body of a service block that runs g's command. more holds additional attributes.
func (g Guess) serviceBlockBody(typ, more string) string {
	body := g.typeAndPackageAttributes(typ)
	if g.requires != "" {
		body += fmt.Sprintf("requires = [%q] # the service runs only on nodes that have this program\n", g.requires)
	}
	return body + g.dependsOnAttribute() + more + "\n" + g.buildBlockHCL() + g.portBlockHCL() + g.runBlockHCL()
}

type serviceNames map[string]bool

func (taken serviceNames) reserveUniqueName(wanted string) string {
	name := Name(wanted)
	for i := 2; taken[name]; i++ {
		name = fmt.Sprintf("%.50s%d", Name(wanted), i)
	}
	taken[name] = true
	return name
}

func (g Guess) databaseName() string { return serviceNames{g.Service: true}.reserveUniqueName("db") }

// additionalServiceBlocks returns the blocks of the services besides the main one: workers, the migration job and the database.
func (g Guess) additionalServiceBlocks() (text string) {
	taken, users := serviceNames{g.Service: true, g.databaseName(): true}, []string{hclString(g.Service)}
	add := func(comment, name, typ, command, more string) {
		other := g
		other.command, other.noPort = command, true
		text += fmt.Sprintf("\n# %s\nservice %q {\n%s}\n", comment, name, other.serviceBlockBody(typ, more))
	}
	for _, worker := range g.workers {
		name := taken.reserveUniqueName(worker.name)
		add("This service comes from a line of the Procfile.", name, types.Process, worker.command, "")
		users = append(users, hclString(name))
	}
	if g.migrate != "" {
		add("This job runs before each new version starts. If the job fails, the old version keeps running.", taken.reserveUniqueName("migrate"), types.Job, g.migrate, "before = ["+strings.Join(users, ", ")+"]\n")
	}
	if g.opts.Database {
		text += fmt.Sprintf(databaseTemplate, g.databaseName(), taken.reserveUniqueName("postgres"), g.opts.Replicas)
	}
	return text
}

func (g Guess) dependsOnAttribute() string {
	if !g.opts.Database {
		return ""
	}
	return fmt.Sprintf("depends_on = [%q]\n", g.databaseName())
}

func (g Guess) exposeAttribute() string {
	if g.opts.Host != "" {
		return "expose = \"cluster\" # outside clients connect through the ingress\n"
	}
	return "expose = \"public\"\n"
}

func (g Guess) sharedPortAttributes() string {
	if g.opts.Host != "" {
		return g.exposeAttribute()
	}
	return g.exposeAttribute() + "assign = \"shared\" # every node accepts connections on the same port; isonomia ports shows the number\n"
}

func (g Guess) lacksHealthCheck() bool {
	return g.health == "" && !g.noPort && !g.imageCheck && !g.onlyFiles && g.Kind != Example
}

// healthBlockHCL returns the service's HCL health block. It omits a block that would only check the port: that is the default, and an explicit block
// would stop updates from comparing the responses of a published service's new and old versions.
func (g Guess) healthBlockHCL() string {
	const why = "# A new version gets requests only after this path answers with a status below 400.\n"
	switch {
	case g.lacksHealthCheck():
		return why + "# health { http = \"/\" }\n"
	case g.health == "" || g.noPort:
		return ""
	case g.opts.Host != "":
		return why + "health {\nhttp = " + hclString(g.health) + "\nhost = " + hclString(strings.Replace(g.opts.Host, "*", "www", 1)) + "\n}\n"
	}
	return why + "health {\nhttp = " + hclString(g.health) + "\n}\n"
}

// envVariablesHCL returns an HCL object with the given variables and those that all of the project's services get, or "" if there are none.
func (g Guess) envVariablesHCL(all ...string) string {
	if setting := map[Kind]string{Node: `NODE_ENV = "production"`, Python: `PYTHONUNBUFFERED = "1"`}[g.Kind]; setting != "" {
		all = append(all, setting)
	}
	if g.settings != "" {
		all = append(all, "DJANGO_SETTINGS_MODULE = "+hclString(djangoSettingsModule), "ALLOWED_HOSTS = "+hclString(cmp.Or(strings.TrimPrefix(g.opts.Host, "*"), "*")))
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

// Listening returns a sentence about the port on which the model expects the program to listen, or "" if it expects none in particular.
func (g Guess) Listening() string {
	switch {
	case g.noPort || g.Kind == Example || strings.Contains(g.command, "$PORT") || strings.Contains(g.command, "$LISTEN"):
		return ""
	case g.fixedPort != 0:
		return fmt.Sprintf("The program must listen on port %d.", g.fixedPort)
	}
	return "The program must listen on $PORT. If it does not, see the model's port block."
}

func (g Guess) buildBlockHCL() string {
	if g.build == nil {
		return ""
	}
	text := "# The build runs on a node, in a copy of the source. The directory $out becomes the package.\nbuild {\n" +
		"command = " + shellCommandExpression(strings.Join(g.build, " && ")) + "\n"
	if g.network {
		text += "network = true # to download dependencies\n"
	}
	return text + "}\n"
}

func (g Guess) portBlockHCL() string {
	switch {
	case g.noPort:
		return ""
	case g.fixedPort != 0:
		return fmt.Sprintf("# Once the program reads $PORT, remove listen, so that updates do not interrupt the service.\n"+
			"port \"http\" {\n%sassign = %d\nlisten = \"service\"\n}\n", g.exposeAttribute(), g.fixedPort)
	case g.Listening() != "":
		return "# For a program with a fixed port, write assign = NUMBER and listen = \"service\".\n" +
			"# For a program without a port, remove this block and PORT.\nport \"http\" {\n" + g.sharedPortAttributes() + "}\n"
	}
	return "port \"http\" {\n" + g.sharedPortAttributes() + "}\n"
}

func (g Guess) runBlockHCL() string {
	command := g.commandExpression()
	var env []string
	if !g.noPort && g.Kind != Static {
		env = append(env, "PORT = self.port.http")
	}
	if !g.noPort && g.settings != "" {
		env = append(env, `WEB_CONCURRENCY = "3" # the number of worker processes; each answers one request at a time`)
	}
	for _, variable := range []string{"$HOST", "$LISTEN"} {
		if !g.noPort && strings.Contains(command, variable) {
			env = append(env, variable[1:]+" = "+shellVariableToModelExpr[variable])
		}
	}
	text := "# The package is read-only. Keep data in $STATE_DIRECTORY, and add state {} to have it backed up.\nrun {\ncommand = " + command + "\n"
	if object := g.envVariablesHCL(env...); object != "" {
		text += "env = " + object + "\n"
	}
	if g.build == nil {
		text += "templates = false # *.tmpl files stay as they are\n"
	}
	return text + "}\n"
}

// commandExpression returns the command as an HCL list. It uses a shell only if the command needs shell syntax, or a PATH with the built programs.
func (g Guess) commandExpression() string {
	words := strings.Fields(g.command)
	simple := len(words) > 0 && !strings.Contains(words[0], "=") && !strings.ContainsAny(g.command, ";&|(\n")
	needsShell := func(word string) bool {
		return !shellword.IsPlain(word) && (g.noPort || shellVariableToModelExpr[word] == "")
	}
	if simple && !slices.ContainsFunc(words, needsShell) && (g.bin == "" || words[0] == "node" || strings.HasPrefix(words[0], g.bin+"/")) {
		for i, word := range words {
			words[i] = cmp.Or(shellVariableToModelExpr[word], hclString(word))
		}
		return "[" + strings.Join(words, ", ") + "]"
	}
	line := g.command
	if simple && words[0] != "exec" {
		line = "exec " + line // exec, so that the stop signal reaches the program and not the shell
	}
	if g.bin != "" {
		line = "PATH=$PWD/" + g.bin + ":$PATH; " + line
	}
	return shellCommandExpression(line)
}

func shellCommandExpression(line string) string { return `["sh", "-c", ` + hclString(line) + "]" }

func hclString(text string) string {
	return hcltext.Quote(strings.ToValidUTF8(text, "?"))
}

package scaffold

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/config"
)

const (
	frame = `# How Isonomia runs this project: a guess of isonomia init, for you to edit.
# Isonomia's docs/MODEL.md describes the language.

# system = %[1]q # keeps it apart from other projects in the cluster

expose = "cluster" # only its own services can connect to a port, unless that says "public"

service %[1]q {
%[2]s
# instances = 2 # each on another node
}
`
	publicPort = "expose = \"public\"\n"
	sharedPort = publicPort + "assign = \"shared\" # every node answers on one number; isonomia ports shows it\n"

	example = `type = "process"
# package = "./app" # a directory with your program

port "http" {
` + sharedPort + `accept = "nowait" # a process for each connection; remove this for a server
}
run {
# A server gets its port as in ["bin/server", "--port", self.port.http].
command = ["sh", "-c", "sed -n '/^.$/q'; printf 'HTTP/1.0 200 OK\\r\\n\\r\\nHello from ${self.node}\\n'"]
}
`
	imageVariable = `
# Isonomia builds no images. Name yours in a registry, or a file from docker save: "./` + ImageFile + `".
variable "image" {
default = "registry.example.org/%s"
}
`
	image = `type = "image"
image = var.image

port "http" {
` + sharedPort + `to = %d # where the program in the image listens
}
`
)

// fromModel has the expressions for the variables that a command may use without a shell.
var fromModel = map[string]string{"$PORT": "self.port.http", "$HOST": "self.host", "$LISTEN": "hostport(self.host, self.port.http)"}

// Model returns the text of ModelFile.
func (g Guess) Model() []byte {
	var body, variables string
	switch g.Kind {
	case Example:
		body = example
	case Dockerfile:
		body, variables = fmt.Sprintf(image, g.fixedPort), fmt.Sprintf(imageVariable, g.Service)
	default:
		body = fmt.Sprintf("type = \"process\"\npackage = %q # without what .isonomiaignore names\n", relative(g.PackageDir()))
		if g.requires != "" {
			body += fmt.Sprintf("requires = [%q] # only nodes that have it run the service\n", g.requires)
		}
		body += "\n" + g.buildBlock() + g.portBlock() + g.runBlock()
	}
	return config.Format([]byte(fmt.Sprintf(frame, g.Service, body) + variables))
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
	text := "# It runs on a node, in a copy of the source. The directory $out becomes the package.\nbuild {\n" +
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
		return fmt.Sprintf("# Once the program reads $PORT, remove listen: then updates do not interrupt it.\n"+
			"port \"http\" {\n%sassign = %d\nlisten = \"service\"\n}\n", publicPort, g.fixedPort)
	case g.Listening() != "":
		return "# For a program with a fixed port, write assign = NUMBER and listen = \"service\".\n" +
			"# For one without a port, remove this block and PORT.\nport \"http\" {\n" + sharedPort + "}\n"
	}
	return "port \"http\" {\n" + sharedPort + "}\n"
}

func (g Guess) runBlock() string {
	command := g.arguments()
	var env []string
	if !g.noPort && g.Kind != Static {
		env = append(env, "PORT = self.port.http")
	}
	for _, variable := range []string{"$HOST", "$LISTEN"} {
		if !g.noPort && strings.Contains(command, variable) {
			env = append(env, variable[1:]+" = "+fromModel[variable])
		}
	}
	if setting := map[Kind]string{Node: `NODE_ENV = "production"`, Python: `PYTHONUNBUFFERED = "1"`}[g.Kind]; setting != "" {
		env = append(env, setting)
	}
	text := "# The package is read-only. Data belong in $STATE_DIRECTORY.\nrun {\ncommand = " + command + "\n"
	if env != nil {
		text += "env = { " + strings.Join(env, ", ") + " }\n"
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

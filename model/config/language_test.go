package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config/language"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// tableMark stands before a table of the documentation that is made from package language.
var tableMark = regexp.MustCompile(`(?m)^<!-- block: ([a-z_ ]+) -->\n`)

// TestLanguageIsDocumented holds the tables of the documentation against the table of the parser; -update writes them. Every block
// has one.
func TestLanguageIsDocumented(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../docs/*/*.md")
	if err != nil || len(pages) < 5 {
		t.Fatalf("%d pages: %v", len(pages), err)
	}
	var found []string
	for _, page := range pages {
		raw, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		text := string(raw)
		var now strings.Builder
		for {
			at := tableMark.FindStringSubmatchIndex(text)
			if at == nil {
				break
			}
			name, rest := text[at[2]:at[3]], text[at[1]:]
			if _, known := language.Blocks[name]; !known {
				t.Errorf("%s: there is no block %q", page, name)
			}
			now.WriteString(text[:at[1]] + tableOf(documented(name)))
			for strings.HasPrefix(rest, "|") {
				_, rest, _ = strings.Cut(rest, "\n")
			}
			text, found = rest, append(found, name)
		}
		now.WriteString(text)
		if now.String() != string(raw) {
			if !*update {
				t.Errorf("a table of %s is old: go test ./model/config -run TestLanguageIsDocumented -update", page)
			} else if err := os.WriteFile(page, []byte(now.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(language.Blocks)) {
		if !slices.Contains(found, name) {
			t.Errorf("no page has a line <!-- block: %s -->, with an empty line after it", name)
		}
	}
}

// sharesWith names, for a block, another whose table has their common attributes.
var sharesWith = map[string]string{"path": "ingress", "distribution constraint": "constraint"}

// documented returns the part of a block that its own table shows.
func documented(name string) language.Block {
	b := language.Blocks[name]
	b.Attributes = slices.DeleteFunc(slices.Clone(b.Attributes), func(a language.Attribute) bool {
		return slices.Contains(language.Blocks[sharesWith[name]].Attributes, a)
	})
	return b
}

func tableOf(b language.Block) string {
	var out strings.Builder
	out.WriteString("| attribute | meaning | example | default |\n|---|---|---|---|\n")
	list := b.Attributes
	if b.Any.Name != "" {
		list = append(slices.Clone(list), b.Any)
	}
	for _, a := range list {
		fmt.Fprintf(&out, "| `%s` | %s | `%s` | %s |\n", a.Name, a.Meaning, a.Example, a.Default)
	}
	return out.String()
}

// frames are models with a place for one attribute of a block. The lines between <...> are there unless the attribute is named in them.
var frames = map[string]string{
	"model":                   "%s",
	"service":                 "service \"x\" {\n%s\n<-replicas|strict|version: type = \"postgresql\">\n<-strict: replicas = 1>\n<-host_path: type = \"volume\">\n<type|host_path|settings|before|container|replicas|strict|version: type = \"process\">\n<-overlap|time_zone: every = \"1h\">\n<-isolation|networks|shared_networks|internal|database: image = \"x\">\n<-networks|shared_networks|internal: isolation = \"container\">\n<-aliases: port \"http\" {}>\n<-start_if_unready|restart_with: depends_on = [\"store\"]>\n<-before: type = \"job\">\n<host_path|settings|container|replicas|strict|version: run { command = [\"x\"] }>\n<-settings: type = \"git-repository\">\n<-container: type = \"postgresql-database\">\n}",
	"build":                   "service \"x\" {\n type = \"process\"\n package = \"./x\"\n run { command = [\"x\"] }\n build {\n%s\n<command: command = [\"make\"]>\n}\n}",
	"port":                    "service \"x\" {\n type = \"process\"\n run { command = [\"x\"] }\n<-publish: image = \"x\">\n<-publish: isolation = \"container\">\n port \"http\" {\n%s\n<-allow: expose = \"cluster\">\n<-at_once: accept = \"nowait\">\n}\n}",
	"on_demand":               "service \"x\" {\n type = \"process\"\n state {}\n port \"http\" {}\n run { command = [\"x\", self.port.http] }\n on_demand {\n%s\n<-time_zone: every = \"1h\">\n}\n}",
	"run":                     "service \"x\" {\n type = \"process\"\n<-entrypoint|mounts|" + containerLine + "image = \"x\">\n<-" + containerLine + "isolation = \"container\">\n run {\n%s\n<command: command = [\"x\"]>\n<-log_options: log_driver = \"syslog\">\n<-create_paths: mounts = [\"/srv/apps/wiki:/data\"]>\n}\n}",
	"provides_container":      "service \"x\" {\n type = \"process\"\n port \"main\" {}\n run { command = [\"x\"] }\n provides_container \"postgresql-database\" {\n%s\n}\n}",
	"update":                  "service \"x\" {\n type = \"process\"\n run { command = [\"x\"] }\n update {\n%s\n}\n}",
	"health":                  "service \"x\" {\n type = \"process\"\n port \"http\" {}\n run { command = [\"x\"] }\n health {\n%s\n<http|tcp|command: http = \"/\">\n}\n}",
	"state":                   "service \"x\" {\n type = \"sqlite-database\"\n state {\n%s\n<copies: copies = 2>\n<-strict|mirror_free: mirror = true>\n}\n}",
	"resources":               "service \"x\" {\n type = \"sqlite-database\"\n resources {\n%s\n}\n}",
	"constraint":              "service \"x\" {\n type = \"sqlite-database\"\n constraint {\n%s\n<attribute|expression|distinct_property: attribute = \"zone\">\n<value|expression|distinct_property: value = \"a\">\n}\n}",
	"anti_affinity":           "service \"x\" {\n type = \"sqlite-database\"\n anti_affinity {\n%s\n<services: services = [\"web\"]>\n}\n}",
	"variable":                "variable \"x\" {\n%s\n<default: default = [\"b\"]>\n}",
	"validation":              "variable \"x\" {\n default = \"a\"\n validation {\n%s\n<condition: condition = true>\n<error_message: error_message = \"no\">\n}\n}",
	"ingress":                 published + "ingress \"shop.example.org\" {\n%s\n" + destinationLines + "<-proxy_protocol: trusted_proxies = [\"all\"]>\n<-key: certificate = secret.c>\n<-certificate: key = secret.k>\n<-dns_env: dns_hook = \"x\">\n}",
	"path":                    published + "ingress \"shop.example.org\" {\n path \"/x\" {\n%s\n" + destinationLines + "}\n}",
	"dns":                     published + "ingress \"shop.example.org\" {\n service = \"api\"\n dns {\n%s\n" + providerLines + "}\n}",
	"volume":                  "service \"uploads\" { type = \"volume\" }\nservice \"x\" {\n type = \"image\"\n image = \"x\"\n volume \"v\" {\n%s\n<path: path = \"/v\">\n<-subpath: from = \"uploads\">\n}\n}",
	"mount":                   "service \"x\" {\n type = \"image\"\n image = \"x\"\n<-writable: isolation = \"container\">\n mount \"/x\" {\n%s\n<-mode|writable: content = \"x\">\n<-listed: source = package.python>\n}\n}",
	"previews":                "previews {\n%s\n}",
	"locals":                  "locals {\n%s\n}",
	"node":                    "node \"n1\" {\n%s\n}",
	"container":               "node \"n1\" {\n container \"postgresql-database\" {\n%s\n}\n}",
	"ids":                     "ids \"ports\" {\n%s\n}",
	"distribution":            "distribution {\n%s\n<strategy|resource|minimize|move_cost: strategy = \"spread\">\n<-resource: strategy = \"lowest-bidder\">\n<-minimize|move_cost: strategy = \"optimal\">\n}",
	"distribution constraint": "distribution {\n constraint {\n%s\n<attribute|expression|distinct_property: attribute = \"zone\">\n<value|expression|distinct_property: value = \"a\">\n}\n}",
}

const (
	published = "service \"assets\" {\n type = \"package\"\n package = \"./assets\"\n}\n" +
		"service \"api\" {\n type = \"process\"\n port \"admin\" {}\n run { command = [\"x\"] }\n}\nservice \"next\" {\n type = \"process\"\n port \"http\" {}\n run { command = [\"x\"] }\n}\n"
	providerLines = "<-records|ttl|challenge|token: provider = \"cloudflare\">\n<-provider|records|ttl|challenge: token = secret.t>\n<-hook|env: provider = \"hook\">\n<-env: hook = \"h\">\n" +
		"<-server|key_name|key|algorithm: provider = \"rfc2136\">\n<-key_name|key|algorithm: server = \"ns\">\n<-server|key|algorithm: key_name = \"k\">\n<-server|key_name|algorithm: key = secret.k>\n"
	destinationLines = "<service|weights|redirect|redirect_status|only_redirects|files|fallback|upstream: service = \"api\">\n<-redirect_status: redirect = \"https://a.org\">\n" +
		"<-fallback: files = \"assets\">\n<-upstream_ca|upstream_name|upstream_verify: protocol = \"https\">\n<-forward_auth_headers: forward_auth = \"api/\">\n"
)

var containerLine = strings.Join(containerOnlyAttributes, "|") + ": "

var optionalLine = regexp.MustCompile(`<(-?)([a-z0-9_|]+): (.*)>`)

// TestExamplesOfAttributes parses the example of each attribute, in its place.
func TestExamplesOfAttributes(t *testing.T) {
	t.Parallel()
	const beside = `
variable "stage" { default = "test" }
service "web" {
  type = "process"
  run { command = ["web"] }
  resources { memory = "1GiB" }
}
service "python" {
  type    = "package"
  package = "./python"
}
service "store" { type = "sqlite-database" }
service "vpn" {
  type      = "process"
  image     = "vpn"
  isolation = "container"
  run { mounts = ["/srv/uploads:/uploads"] }
}
service "postgres" {
  type = "process"
  run { command = ["postgres"] }
  provides_container "postgresql-database" {}
}
`
	for _, name := range slices.Sorted(maps.Keys(language.Blocks)) {
		b := language.Blocks[name]
		if b.Any.Name != "" {
			b.Attributes = append(b.Attributes, b.Any)
		}
		for _, a := range b.Attributes {
			if a.Meaning == "" || a.Example == "" {
				t.Errorf("%s of %s is not described", a.Name, name)
			}
			text := optionalLine.ReplaceAllStringFunc(fmt.Sprintf(frames[name], strings.ToLower(a.Name)+" = "+a.Example), func(line string) string {
				m := optionalLine.FindStringSubmatch(line)
				if slices.Contains(strings.Split(m[2], "|"), a.Name) == (m[1] == "-") {
					return m[3]
				}
				return ""
			})
			if _, diags := Parse(state.Source{Files: map[string][]byte{"services.hcl": []byte(text + beside)}}, testKnown()); len(diags) > 0 {
				t.Errorf("%s of %s: %v\n%s", a.Name, name, diags, text)
			}
		}
	}
}

package testcluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// askSite sends a request to the ingress of a node, whatever the URL's host. It returns the body and "status NNN".
func askSite(t *testing.T, n *Node, url string, args ...string) string {
	r := n.Exec(t.Context(), "/usr/bin/curl", append(args, "-ksSm", "60", "--noproxy", "*", "-w", "status %{http_code}\n", "--connect-to", fmt.Sprintf("::%s:", n.Address()), url)...)
	return r.Stdout + r.Stderr
}

func awaitSite(t *testing.T, n *Node, url, want string, args ...string) {
	t.Helper()
	Await(t, want+" from "+url, smokeTimeout, func() error {
		if got := askSite(t, n, url, args...); !strings.Contains(got, want) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

// publishedService answers each request with its name.
const publishedService = `
service %q {
  type = "process"
  port "http" { %s }
  run {
    command = ["python3", "-m", "http.server", "-d", self.files, self.port.http]
    files   = { "index.html" = "I am %[1]s." }
  }
}
`

const publishedIngress = `
service "keep" { type = "echo" }
ingress "Shop.test" {
  service          = %q
  tls              = "off"
  maintenance_page = "back soon"
  path "/staff" {
    basic_auth   = { ann = secret.ann }
    strip_prefix = true
  }
}
`

// TestPublish_Long follows a host from a service's own port 80 to an ingress, through deployments and commands, and back.
func TestPublish_Long(t *testing.T) {
	needs(t, "/usr/bin/curl", "/usr/bin/python3")
	const url = "http://shop.test"
	c := real(t, 2)
	n, other := c.Node(0), c.Node(1)
	deploy := func(text string, args ...string) Result {
		return n.DeployDir(writeModel(t, map[string]string{"services.hcl": text}, nil), args...)
	}
	site := func(service string) string {
		return fmt.Sprintf(publishedService, service, `expose = "cluster"`) + fmt.Sprintf(publishedIngress, service)
	}
	setPassword := func(value string) {
		if _, err := n.API().SetSecret(t.Context(), api.SecretRequest{System: "default", Name: "ann", Value: []byte(value + "\n")}); err != nil {
			t.Fatal(err)
		}
	}
	setPassword("one")
	deployed(t, deploy(fmt.Sprintf(publishedService, "front", "assign = 80")+"service \"keep\" { type = \"echo\" }\ndistribution { pin = { front = [\"n1\"] } }"))
	says(t, deploy(site("web")), 0, "ingress shop.test", "/ goes to web:http", "Published at "+url)
	awaitSite(t, n, url, "I am web")
	awaitSite(t, other, url+"/staff/", "I am web", "-u", "ann:one")
	setPassword("two")
	awaitSite(t, other, url+"/staff/", "status 401", "-u", "ann:one")
	awaitSite(t, other, url+"/staff/", "I am web", "-u", "ann:two")
	says(t, cli(t, n, "ingress"), 0, "served by n1, n2", "web:http", "password of ann")
	says(t, cli(t, n, "ports"), 0, "services of default; visitors of shop.test")

	during := func(model string) (answers string, r Result) {
		done := make(chan Result, 1)
		go func() { done <- deploy(model) }()
		for len(done) == 0 {
			answers += askSite(t, n, url+"/?[1-5]") + askSite(t, other, url+"/?[1-5]")
		}
		return strings.ReplaceAll(answers, "I am web.status 200\n", ""), <-done
	}
	const fails = "service \"check\" {\ntype = \"job\"\ndepends_on = [\"next\"]\nrun { command = [\"false\"] }\n}"
	if others, r := during(site("next") + fails); others != "" || !strings.Contains(r.Stdout+r.Stderr, "rolled back") {
		t.Errorf("a bad deployment: %s\n%+v", others, r)
	}
	if others, r := during(site("next")); strings.ReplaceAll(others, "I am next.status 200\n", "") != "" || r.Code != 0 {
		t.Errorf("a good deployment: %s\n%+v", others, r)
	}

	says(t, cli(t, other, "ingress", "maintenance", "on"), 0, "maintenance is on")
	awaitSite(t, n, url, "back soonstatus 503")
	says(t, cli(t, n, "ingress", "maintenance", "off", "SHOP.test"), 0, "maintenance is off")
	awaitSite(t, other, url, "I am next")
	followsAccessLog(t, n, other)

	deployed(t, cli(t, n, "rollback", "--to", "1", "--yes"))
	awaitSite(t, n, url, "I am front")
	says(t, cli(t, n, "ingress"), 0, "Nothing is published")

	noCertificate := strings.Replace(site("web"), `"off"`, "\"own\"\ncertificate = secret.ann\nkey = secret.ann", 1)
	says(t, deploy(noCertificate), 0, "no valid certificate yet for shop.test")
	awaitSite(t, other, url, "status 308") // it was not published before, so nothing stays plain
}

// followsAccessLog checks that each request comes once, with its node and its bytes.
func followsAccessLog(t *testing.T, nodes ...*Node) {
	query, seen, want := api.AccessLogQuery{Tail: -1}, "", ""
	for _, n := range nodes {
		askSite(t, n, "http://shop.test/index.html")
		want += n.Name + " 10;"
		Await(t, want, smokeTimeout, func() error {
			log, err := nodes[0].API().AccessLog(t.Context(), query)
			if err != nil {
				return err
			}
			for _, e := range log.Entries {
				if e.Path == "/index.html" {
					seen += fmt.Sprintf("%s %d;", e.Node, e.ResponseBytes)
				}
			}
			if query.After = log.Cursor; seen != want {
				return fmt.Errorf("got %q", seen)
			}
			return nil
		})
	}
	says(t, cli(t, nodes[0], "ingress", "log", "--status", "401", "--on", "n2"), 0, "401 GET shop.test/staff/")
}

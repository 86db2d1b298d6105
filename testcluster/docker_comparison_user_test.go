//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

const (
	comparisonDir = "testdata/comparison"
	// comparisonProject is the directory below a cluster's binDir, and so the project's name.
	comparisonProject = "shop"
	// answerPatience is how long a service may take to answer. Isonomia lets connections to a stopped service wait.
	answerPatience = 500 * time.Millisecond
	// effectPatience is how long after the end of a command its services may take to start listening.
	effectPatience = 20 * time.Second
)

// comparedPorts are those that the Compose files of comparisonDir publish.
var comparedPorts = map[string]int{"db": 8001, "web": 8002, "worker": 8003, "sound": 8004}

// comparisonRegistry has the image "app", whose tags can move.
type comparisonRegistry struct {
	http.Handler
	address string
}

func newComparisonRegistry(t *testing.T) comparisonRegistry {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return comparisonRegistry{handler, server.Listener.Addr().String()}
}

// push gives a tag to an image of a release.
func (r comparisonRegistry) push(t *testing.T, tag, release string) {
	dir := t.TempDir()
	runHere(t, comparisonDir+"/layer.sh", release, dir)
	layer, err := tarball.LayerFromFile(filepath.Join(dir, "layer.tar"))
	succeeded(t, err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH,
		RootFS: v1.RootFS{Type: "layers"}, Config: v1.Config{Cmd: []string{"/start"}, Env: []string{"PATH=/bin"}}})
	succeeded(t, err)
	image, err = mutate.AppendLayers(image, layer)
	succeeded(t, err)
	ref, err := name.ParseReference(r.address + "/app:" + tag)
	succeeded(t, err)
	succeeded(t, remote.Write(ref, image, remote.WithContext(t.Context())))
}

// composeUser has a machine with Docker or Isonomia, and a copy of the project. It knows the services only by their answers.
type composeUser struct {
	name  string
	node  *Node
	dir   string                      // of the project, as the test sees it
	shell func(command string) Result // runs docker compose or isonomia in the project's directory

	expected  facts
	processes map[string]string // by service, if it runs: the last one that has answered
}

func newComposeUser(t *testing.T, name string, c *Cluster) *composeUser {
	u := &composeUser{name: name, node: c.Node(0), dir: filepath.Join(c.bin, comparisonProject), expected: facts{}, processes: map[string]string{}}
	succeeded(t, os.CopyFS(u.dir, os.DirFS(comparisonDir+"/"+comparisonProject)))
	u.edit(t, "printf '%s=hello\n' DB WEB WORKER >.env")
	return u
}

func composeUserOfDocker(t *testing.T, images http.Handler) *composeUser {
	u := newComposeUser(t, "Docker", startDockerEngine(t, images).c)
	u.shell = func(command string) Result {
		return u.runIn(t, allSpaces, binDir+"/"+comparisonProject, binDir+"/docker-compose "+command, "DOCKER_HOST="+dockerSocket, "DOCKER_CONFIG=/tmp/docker")
	}
	return u
}

func composeUserOfIsonomia(t *testing.T, images http.Handler) *composeUser {
	c := New(t, 1, WithoutInvariants())
	c.Node(0).Start()
	c.AwaitMembers(1)
	serveImages(t, c.Node(0), images)
	u := newComposeUser(t, "Isonomia", c)
	u.shell = func(command string) Result {
		return u.runIn(t, []space{spaceNet, spaceUTS}, u.dir, u.node.program+" "+command, "YES=--yes",
			"ISONOMIA_NODE="+u.node.Socket(), "XDG_CACHE_HOME="+filepath.Join(c.bin, "cache"))
	}
	return u
}

func (u *composeUser) runIn(t *testing.T, spaces []space, dir, line string, env ...string) Result {
	ctx, cancel := context.WithTimeout(t.Context(), appsTimeout)
	defer cancel()
	return u.node.machine.run(ctx, spaces, "/bin/sh", []string{"-ec", `cd "$0"; exec ` + line, dir}, env)
}

func (u *composeUser) edit(t *testing.T, script string) {
	runHere(t, "sh", "-ec", `cd "$0"; `+script, u.dir)
}

// types runs a line, and waits until it has had an effect and no other.
func (u *composeUser) types(t *testing.T, command string, want effect) {
	t.Helper()
	r := u.shell(command)
	said := r.Stdout + r.Stderr
	if r.Err != nil || r.Code != want.exit {
		t.Errorf("%s: %s: exit code %d, want %d (%v):\n%s", u.name, command, r.Code, want.exit, r.Err, said)
	}
	for _, pattern := range want.prints {
		if !regexp.MustCompile(pattern).MatchString(r.Stdout) {
			t.Errorf("%s: %s: its output does not match %q:\n%s", u.name, command, pattern, said)
		}
	}
	maps.Copy(u.expected, want.sees)
	var answers map[string]facts
	err := Poll(effectPatience, func() error {
		answers = map[string]facts{}
		var wrong error
		for service := range comparedPorts {
			answers[service] = u.ask(service)
			wrong = errors.Join(wrong, u.check(service, answers[service], want))
		}
		return wrong
	})
	if err != nil {
		t.Errorf("%s: %s:\n%v\nIt said:\n%s", u.name, command, err, said)
	}
	for service, answer := range answers { // so that a wrong effect is reported only once
		u.processes[service] = answer[service+".process"]
		maps.Copy(u.expected, answer)
	}
}

// check compares the answer of a service, which is nil if there was none, with the effect of a line.
func (u *composeUser) check(service string, answer facts, want effect) (wrong error) {
	isIn := func(list string) bool { return strings.Contains(" "+list+" ", " "+service+" ") }
	before, now := u.processes[service], answer[service+".process"]
	mustRun := isIn(want.started) || before != "" && !isIn(want.stopped)
	switch {
	case mustRun && now == "":
		return fmt.Errorf("%s does not answer", service)
	case !mustRun && now != "":
		return fmt.Errorf("%s answers", service)
	case isIn(want.started) && now == before:
		return fmt.Errorf("%s was not restarted", service)
	case mustRun && !isIn(want.started) && now != before:
		return fmt.Errorf("%s was restarted", service)
	}
	for fact, value := range answer {
		if fact != service+".process" && value != u.expected[fact] {
			wrong = errors.Join(wrong, fmt.Errorf("%s is %q, want %q", fact, value, u.expected[fact]))
		}
	}
	return wrong
}

// ask returns what a service answers at its published port; nil if it does not.
func (u *composeUser) ask(service string) facts {
	r, err := u.node.HTTP(answerPatience).Get(fmt.Sprintf("http://%s:%d/cgi-bin/facts", u.node.Address(), comparedPorts[service]))
	if err != nil {
		return nil
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		return nil
	}
	answer := facts{}
	for line := range strings.Lines(string(body)) {
		fact, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		answer[service+"."+fact] = value
	}
	return answer
}

// timeChange gives web another variable. It returns the times from the beginning of up until web answers with that, and until up ends.
func (u *composeUser) timeChange(t *testing.T, greeting string) (live, ended time.Duration) {
	u.edit(t, "sed -i s/WEB=.*/WEB="+greeting+"/ .env")
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	began, done := time.Now(), make(chan time.Duration, 1)
	go func() {
		if err := u.shell("up -d").Failure(); err != nil {
			t.Error(err)
			cancel()
		}
		done <- time.Since(began)
	}()
	live = u.firstAnswerWith(ctx, greeting).Sub(began)
	if ctx.Err() != nil {
		t.Errorf("%s: web has not got the variable", u.name)
	}
	return live.Round(time.Millisecond), (<-done).Round(time.Millisecond)
}

// firstAnswerWith returns when web first answers with a greeting, or ctx ends. No request waits for an earlier one, because
// Docker drops those that arrive while it replaces the container.
func (u *composeUser) firstAnswerWith(ctx context.Context, greeting string) time.Time {
	const askEvery = 20 * time.Millisecond
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, answered := context.WithCancel(ctx)
	defer answered()
	ticker := time.NewTicker(askEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return time.Now()
		case <-ticker.C:
			requests.Go(func() {
				if u.ask("web")["web.greeting"] == greeting {
					answered()
				}
			})
		}
	}
}

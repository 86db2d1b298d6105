package testcluster

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func joinDedicatedWorker(t *testing.T, worker *Node, system string) {
	t.Helper()
	joinWorker(t, worker, "--system", system)
}

func joinWorker(t *testing.T, worker *Node, flags ...string) {
	t.Helper()
	manager := worker.c.Node(0)
	Await(t, "a token for a worker", smokeTimeout, func() error {
		token, err := manager.CreateToken(append([]string{"--role", "worker"}, flags...)...)
		if err != nil {
			return err
		}
		return worker.WriteEtc("worker", token)
	})
	worker.Start(WithJoin("--join", manager.Bind(), "--token-file", filepath.Join(etcDir, "worker")))
}

// Two customers deploy the same model. A worker that is dedicated to one of them has everything of that one on its disk and in its
// memory, and nothing of the other, although the cluster has no second node for the other's copies.
func TestDedicatedWorker_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 2)
	manager, worker := c.Node(0), c.Node(1)
	manager.Start()
	joinDedicatedWorker(t, worker, "ann")
	c.AwaitMembers(2)
	says(t, cli(t, manager, "members"), 0, "dedicated to ann")

	packages := map[string][]byte{}
	for _, system := range []string{"bob", "ann"} { // once the worker has Ann's things, it has had more time for Bob's
		packages[system] = make([]byte, 4096) // random bytes stay recognisable in the compressed store
		_, _ = rand.Read(packages[system])
		secret := writeModel(t, map[string]string{"value": "password-of-" + system}, nil)
		deployed(t, cli(t, manager, "secret", "set", "db", "--system", system, "--file", filepath.Join(secret, "value")))
		model := writeModel(t, map[string]string{"web/data": string(packages[system]), "services.hcl": fmt.Sprintf(`
service "web" {
  type      = "process"
  instances = "all"
  package   = "./web"
  run {
    command = ["sleep", "1000"]
    env     = { PASSWORD = secret.db }
  }
}
service "notes" {
  type = "sqlite-database"
  state { copies = 2 }
}
ingress "%s.test" {
  tls      = "local"
  redirect = "https://example.com"
}
`, system)}, nil)
		deployed(t, cli(t, manager, "deploy", "--yes", "--system", system, model))
		deployed(t, cli(t, manager, "snapshot", "notes", "--system", system))
	}
	received := func(system string) (things []string) {
		if found, _ := holding(worker.DataDir(), packages[system][1000:1064]); len(found) > 0 {
			things = append(things, "files")
		}
		if r := worker.Exec(t.Context(), "/bin/grep", "-rl", "password-of-"+system, "/run", "/dev/shm"); r.Stdout != "" {
			things = append(things, "password")
		}
		withKeys, _ := holding(worker.DataDir(), []byte("PRIVATE KEY"))
		withHost, _ := holding(worker.DataDir(), []byte(system+".test"))
		if slices.ContainsFunc(withKeys, func(file string) bool { return slices.Contains(withHost, file) }) {
			things = append(things, "TLS key")
		}
		var snapshots []api.Snapshot
		succeeded(t, manager.Query(t.Context(), &snapshots, "snapshots", "--system", system))
		if slices.ContainsFunc(snapshots, func(s api.Snapshot) bool { return slices.Contains(s.Holders, worker.Name) }) {
			things = append(things, "snapshot")
		}
		return things
	}
	Await(t, "the worker to have what is Ann's", smokeTimeout, func() error {
		if got := strings.Join(received("ann"), ", "); got != "files, password, TLS key, snapshot" {
			return fmt.Errorf("it has only: %s", got)
		}
		return nil
	})
	if got := received("bob"); len(got) > 0 {
		t.Errorf("the worker has Bob's %s", strings.Join(got, ", "))
	}
}

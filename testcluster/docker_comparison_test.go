//go:build linux

package testcluster

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// comparedLine is a line that a user types, once with docker compose and once with isonomia in its place.
type comparedLine struct {
	edit    string    // a shell command that runs first, in the project's directory
	push    [2]string // a tag of the registry, and the release that it gets first
	command string    // what follows docker compose, for a shell. $YES is --yes for Isonomia, and empty for Docker
	effect            // with Docker, and with Isonomia unless ours is set

	// ours is the effect with Isonomia if that differs. row is then the topic under "Differences from Docker" that says so.
	// The line after such a one often differs too, because it brings both machines to the same state again.
	ours *effect
	row  string
}

// effect is what a user sees of a line. All that it does not name must stay as it was.
type effect struct {
	exit    int
	prints  []string // regular expressions that each match the standard output
	started string   // the services that have a new process, separated by blanks
	stopped string   // those that no longer answer
	sees    facts    // what has changed
}

// facts are what the services of testdata/comparison answer, by SERVICE.NAME. A service answers:
//
//	release    what its image has
//	greeting   its variable
//	conf       the file that it may mount from the project
//	data       a file in its named volume
//	cache      a file in its anonymous volume
//	scratch    a file outside its volumes
type facts map[string]string

const allServices = "db web worker"

// comparedLines run in order. web and worker depend on db.
var comparedLines = []comparedLine{
	{command: "ps --services", prints: []string{`^\s*$`}},
	{command: "up -d", started: allServices, sees: facts{
		"db.release": "1.0", "web.release": "1.0", "worker.release": "1.0", "web.conf": "first", "db.greeting": "hello", "web.greeting": "hello", "worker.greeting": "hello"}},
	{command: "up -d"},
	{command: "ps worker", prints: []string{`^NAME.*\nshop-worker-1 +localhost:5000/app:stable .*worker .*Up .*:8003->80/tcp.*\n$`}},
	{
		command: "ps", prints: []string{`^NAME +IMAGE +COMMAND +SERVICE +CREATED +STATUS +PORTS\n`},
		row: "`ps`", ours: &effect{prints: []string{`^NAME +IMAGE +SERVICE +NODE +STATUS +PORTS\n`}},
	},
	{command: "ps nothing", exit: 1},
	{command: "ps --services", prints: []string{`^db\nweb\nworker\n$`}},
	{command: "images", prints: []string{`web.* localhost:5000/app[ :]+1 `, `worker.* localhost:5000/app[ :]+stable `}},

	{command: "exec db sh -c 'echo order >/data/note'", sees: facts{"db.data": "order"}},
	{command: "exec web sh -c 'echo page >/cache/note'", sees: facts{"web.cache": "page"}},
	{command: "exec web sh -c 'echo $GREETING; exit 7'", exit: 7, prints: []string{`^hello\n$`}},
	{command: "exec -e GREETING=hi -w /data db sh -c 'echo $GREETING; pwd; id -u'", prints: []string{`^hi\n/data\n0\n$`}},
	{command: "exec db echo -h db -uroot shop", prints: []string{`^-h db -uroot shop\n$`}},
	{command: "exec nothing true", exit: 1},
	{command: "exec web busybox ping -c 1 -W 5 db", prints: []string{`1 packets received`}},

	// A variable, a tag and a mounted file.
	{edit: "sed -i s/WEB=.*/WEB=moin/ .env", command: "up -d", started: "web", sees: facts{"web.greeting": "moin"}},
	{edit: "sed -i s/DB=.*/DB=moin/ .env", command: "up -d", started: "db", sees: facts{"db.greeting": "moin"}},
	{edit: "sed -i '/web:/,/worker:/s/app:1/app:2/' compose.yaml", command: "up -d", started: "web", sees: facts{"web.release": "2.0"}},
	{
		edit: "echo second >site.conf", command: "up -d", sees: facts{"web.conf": "second"},
		row: "mounted files", ours: &effect{started: "web", sees: facts{"web.conf": "second"}},
	},

	// One service, and what it depends on.
	{edit: "sed -i s/=.*/=salut/ .env", command: "up -d web", started: "db web", sees: facts{"db.greeting": "salut", "web.greeting": "salut"}},
	{command: "up -d", started: "worker", sees: facts{"worker.greeting": "salut"}},
	{edit: "sed -i s/=.*/=hola/ .env", command: "up -d --no-deps web", started: "web", sees: facts{"web.greeting": "hola"}},
	{command: "up -d", started: "db worker", sees: facts{"db.greeting": "hola", "worker.greeting": "hola"}},
	{command: "up -d --force-recreate web", started: "web"},
	{command: "up -d nothing", exit: 1},

	// A tag that moves.
	{push: [2]string{"stable", "1.1"}, command: "up -d"},
	{edit: "sed -i s/WORKER=.*/WORKER=ciao/ .env", command: "up -d", started: "worker", sees: facts{"worker.greeting": "ciao"}},
	{command: "pull"},
	{command: "up -d", started: "worker", sees: facts{"worker.release": "1.1"}},
	{push: [2]string{"stable", "1.2"}, command: "up -d --pull always", started: "worker", sees: facts{"worker.release": "1.2"}},

	{command: "stop worker", stopped: "worker"},
	{command: "ps --services", prints: []string{`^db\nweb\n$`}},
	{command: "exec worker true", exit: 1},
	{command: "exec web busybox ping -c 1 -W 1 worker", exit: 1},
	{command: "start worker", started: "worker"},
	{command: "stop worker", stopped: "worker"},
	{command: "up -d", started: "worker"},
	{
		command: "stop db", stopped: "db",
		row: "`stop`", ours: &effect{exit: ExitUsage},
	},
	{
		command: "start db", started: "db",
		row: "`stop`", ours: &effect{},
	},
	{command: "stop", stopped: allServices},
	{command: "start web", started: "db web"},
	{command: "start", started: "worker"},
	{command: "stop web worker", stopped: "web worker"},
	{command: "ps -a", prints: []string{`shop-db-1 .* Up `, `shop-web-1 `}},
	{command: "up -d web", started: "web"},
	{
		command: "restart worker", started: "worker",
		row: "the command `restart`", ours: &effect{exit: ExitFailed},
	},
	{
		command: "start worker",
		row:     "the command `restart`", ours: &effect{started: "worker"},
	},
	{command: "restart db", started: "db"},
	{command: "restart", started: allServices},
	{command: "exec worker sh -c 'echo draft >/note'", sees: facts{"worker.scratch": "draft"}},
	{command: "restart worker", started: "worker"},
	{command: "stop worker", stopped: "worker"},
	{command: "start worker", started: "worker"},
	{command: "up -d --force-recreate --no-deps worker", started: "worker", sees: facts{"worker.scratch": ""}},
	{command: "exec worker sh -c 'test -e /.dockerenv && echo draft >/note'", sees: facts{"worker.scratch": "draft"}},

	{command: "down worker", stopped: "worker"},
	{command: "up -d", started: "worker", sees: facts{"worker.scratch": ""}},
	{command: "down", stopped: allServices},
	{command: "down"},
	{
		command: "up -d", started: allServices, sees: facts{"web.cache": ""},
		row: "anonymous volumes", ours: &effect{started: allServices},
	},
	{
		command: "down -v", stopped: allServices,
		row: "`down -v`", ours: &effect{exit: ExitUsage},
	},
	{
		command: "down -v $YES",
		row:     "`down -v`", ours: &effect{stopped: allServices},
	},
	{command: "up -d", started: allServices, sees: facts{"db.data": "", "web.cache": ""}},
	{command: "exec db sh -c 'echo refund >/data/note'", sees: facts{"db.data": "refund"}},
	{command: "down", stopped: allServices},
	{command: "down -v $YES"},
	{command: "up -d", started: allServices, sees: facts{"db.data": ""}},

	// An image that does not exist, and a service that leaves the file.
	{edit: "sed -i s/app:stable/app:missing/ compose.yaml", command: "up -d", exit: 1},
	{command: "pull", exit: 1},
	{edit: "sed -i '/^  worker:/,/8003/d' compose.yaml", command: "up -d"},
	{command: "down", stopped: "db web"},
	{command: "up -d", started: "db web"},
	{command: "up -d --remove-orphans", stopped: "worker"},

	// An update that fails.
	{
		edit: "sed -i '/^  web:/a\\    command: [sh, -c, exit 3]' compose.yaml", command: "up -d", stopped: "web",
		row: "a deployment", ours: &effect{exit: ExitRolledBack, started: "web"},
	},
	{
		edit: "sed -i /command:/d compose.yaml", command: "up -d", started: "web",
		row: "a deployment", ours: &effect{},
	},

	// The first up of another project, of which one service exits at once.
	{command: "-f trial/compose.yaml up -d --wait", exit: 1, started: "sound", sees: facts{"sound.release": "1.0"}},
	{command: "-p trial ps --services", prints: []string{`(?m)^sound$`}},
	{command: "-p trial down", stopped: "sound"},
	{
		command: "-p again -f trial/compose.yaml up -d", started: "sound",
		row: "`up`", ours: &effect{exit: ExitFailed, started: "sound"},
	},
	{command: "-p again down", stopped: "sound"},
}

// TestSameLinesAsDockerCompose types comparedLines for both, and then reports how soon a changed variable is live with each.
//
//soak:docker
func TestSameLinesAsDockerCompose(t *testing.T) {
	soak.Only(t)
	images := newComparisonRegistry(t)
	for tag, release := range map[string]string{"1": "1.0", "2": "2.0", "stable": "1.0"} {
		images.push(t, tag, release)
	}
	docker, ours := composeUserOfDocker(t, images), composeUserOfIsonomia(t, images)
	for i, line := range comparedLines {
		if line.push[0] != "" {
			images.push(t, line.push[0], line.push[1])
		}
		t.Logf("line %d: %s", i+1, line.command)
		docker.edit(t, line.edit)
		ours.edit(t, line.edit)
		var both sync.WaitGroup
		both.Go(func() { docker.types(t, line.command, line.effect) })
		both.Go(func() { ours.types(t, line.command, *cmp.Or(line.ours, &line.effect)) })
		both.Wait()
	}

	const rounds = 5
	live, ended := map[*composeUser][]time.Duration{}, map[*composeUser][]time.Duration{}
	for round := range rounds {
		for _, user := range []*composeUser{docker, ours} {
			untilLive, untilEnded := user.timeChange(t, fmt.Sprint("round", round))
			live[user] = append(live[user], untilLive)
			ended[user] = append(ended[user], untilEnded)
		}
	}
	for _, user := range []*composeUser{docker, ours} {
		slices.Sort(live[user])
		slices.Sort(ended[user])
		t.Logf("%s: a changed variable is live after %v, and up ends after %v; all times until live: %v", user.name, live[user][rounds/2], ended[user][rounds/2], live[user])
	}
}

// TestDifferencesFromDockerAreDocumented needs no Docker, so it also runs outside the soak.
func TestDifferencesFromDockerAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/COMPOSE.md")
	succeeded(t, err)
	_, table, _ := strings.Cut(string(page), "\n## Differences from Docker\n")
	table, _, _ = strings.Cut(table, "\n#")
	for i, line := range comparedLines {
		switch {
		case (line.ours != nil) != (line.row != ""):
			t.Errorf("line %d, %s: ours and row go together", i+1, line.command)
		case line.row != "" && !strings.Contains(table, "\n| "+line.row+" |"):
			t.Errorf("line %d, %s: COMPOSE.md has no row %q under Differences from Docker", i+1, line.command, line.row)
		}
	}
}

package testcluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/qemu"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

const kernelProcess = `service "web" {
  type    = "process"
  package = "./app"
  port "http" { expose = "cluster" }
  state {}
  resources { memory = "100MiB" }
  run {
    command = ["./testservice"]
    env     = { PORT = self.port.http, VERSION = "v%d" }
  }
}
ingress "web.test" { service = "web" }
`

const kernelCompose = `name: box
services:
  front: {image: ./image.tar, expose: [8080], volumes: ["front:/data"], x-isonomia: {ingress: front.test}, depends_on: [store]}
  store: {image: ./image.tar, expose: [8080], volumes: ["store:/data"], x-isonomia: {ingress: store.test}, mem_limit: 100m}
volumes: {front: {}, store: {}}
`

// kernelWritePause leaves the emulated processor time for the agent.
const kernelWritePause = time.Second

// stockSite is a process and two containers on a machine with Debian's kernel, systemd and cgroup v2.
type stockSite struct {
	*kernelLab
	machine      qemu.Machine
	versions     map[string]int // by service
	lastSnapshot string         // its --why

	mu           sync.Mutex
	acknowledged map[string][]string // lines, by service; guarded by mu
}

// TestStockKernel installs the deb, and cuts the power while visitors write.
//
//soak:kernel
func TestStockKernel(t *testing.T) {
	soak.Only(t)
	s := &stockSite{kernelLab: newKernelLab(t), versions: map[string]int{}, acknowledged: map[string][]string{}}
	s.bootDebian()
	defer s.explainFailure()
	s.isonomia(0, "node add "+emulatedHost+" --from "+s.dist("0.1.0-dev", "deb"))
	s.examine()
	s.isonomia(0, "deploy --yes "+s.nextContainers())
	s.deployProcess()
	s.awaitServices()

	cuts := []struct {
		when   string
		before func()
	}{{"after a deploy", s.deployProcess}, {"during a deploy", s.beginDeploy}, {"after a snapshot", s.snapshot}}
	for round := range soak.Rounds(t, 1, 1, len(cuts)) {
		cut := cuts[round%len(cuts)]
		s.whileWriting(func() {
			cut.before()
			s.cutPower()
		})
		t.Log("the power was cut", cut.when)
		s.powerOn(s.machine)
		s.awaitServices()
		s.checkData()
	}
	s.whileWriting(func() { s.isonomia(0, "check --restore") })
}

func (s *stockSite) bootDebian() {
	s.machine = qemu.Debian(s.t, qemu.Debian13, s.dir, "vm", emulatedHost, ObserverHost)
	s.powerOn(s.machine)
	s.eventually("the machine has booted", func() error {
		_, err := s.try(emulatedHost, "test -e /sys/fs/cgroup/cgroup.controllers")
		return err
	})
}

func (s *stockSite) explainFailure() {
	if s.t.Failed() {
		said, _ := s.try(emulatedHost, "set +e; journalctl -u isonomia -n 80 -o cat; isonomia status --all; isonomia events")
		s.t.Log(said)
	}
}

// examine checks that the doctor finds no failure, and that the agent can use the kernel's features.
func (s *stockSite) examine() {
	said, err := s.try(emulatedHost, "dpkg --status isonomia >/dev/null; isonomia doctor --json")
	s.check(err)
	var report doctor.Report
	s.check(json.Unmarshal([]byte(said), &report))
	s.t.Log("the kernel is", report.Kernel)
	for _, code := range []doctor.Code{doctor.CodeAgent, doctor.CodeBPF, doctor.CodeCgroups, doctor.CodeLimits, doctor.CodeContainers, doctor.CodeClosedPorts} {
		if !slices.ContainsFunc(report.Findings, func(f doctor.Finding) bool { return f.Code == code && f.Status == doctor.OK }) {
			s.t.Errorf("%s is not ok: %s", code, said)
		}
	}
}

// project writes files and app/testservice. The program differs each time, so that the node must write it anew.
func (s *stockSite) project(files map[string]string) string {
	dir := writeModel(s.t, files, map[string]string{"app/testservice": TestService(s.t)})
	program, err := os.ReadFile(TestService(s.t))
	s.check(err)
	s.check(writeProgram(dir+"/app/testservice", append(program, rand.Text()...)))
	return dir
}

func (s *stockSite) deployProcess() {
	s.versions["web"]++
	s.isonomia(0, "deploy --yes "+s.project(map[string]string{"services.hcl": fmt.Sprintf(kernelProcess, s.versions["web"])}))
}

// nextContainers returns the Compose project with a new image.
func (s *stockSite) nextContainers() string {
	s.versions["front"]++
	s.versions["store"]++
	dir := s.project(map[string]string{
		"compose.yaml":  kernelCompose,
		"manifest.json": `[{"Config": "config.json", "Layers": ["layer.tar"]}]`,
		"config.json":   fmt.Sprintf(`{"config": {"Cmd": ["/app/testservice"], "Env": ["PORT=8080", "VOLUME=/data", "VERSION=v%d"]}}`, s.versions["store"]),
	})
	runHere(s.t, "sh", "-ec", `cd "$0"; tar -cf layer.tar app; tar -cf image.tar *.json layer.tar`, dir)
	return dir
}

// beginDeploy returns when a new container runs, and the deployment has not ended.
func (s *stockSite) beginDeploy() {
	var before api.Status
	s.query("status --system box", &before)
	isNew := func(i api.Instance) bool { return i.Generation > before.Generation && i.PID != 0 }
	s.isonomia(0, "deploy --yes --no-wait "+s.nextContainers())
	s.eventually("a new container runs", func() error {
		var status api.Status
		s.query("status --system box", &status)
		if !slices.ContainsFunc(status.Instances, isNew) {
			return errors.New(status.Summary)
		}
		if status.Settled {
			return giveUp{errors.New("the deployment has ended before the cut")}
		}
		return nil
	})
}

func (s *stockSite) snapshot() {
	s.lastSnapshot = rand.Text()
	s.isonomia(0, "snapshot web --why "+s.lastSnapshot)
}

// whileWriting runs work once each service has acknowledged a new line, while visitors send more.
func (s *stockSite) whileWriting(work func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	var visitors sync.WaitGroup
	defer visitors.Wait()
	defer stop()
	for service := range s.versions {
		s.eventually(service+" takes a write", func() error { return s.write(ctx, service) })
		visitors.Go(func() {
			for pace := time.Tick(kernelWritePause); ctx.Err() == nil; <-pace {
				s.write(ctx, service) // one that fails promises nothing
			}
		})
	}
	work()
}

func (s *stockSite) write(ctx context.Context, service string) error {
	line := rand.Text()
	if _, err := s.visit(ctx, http.MethodPost, service, "/state", line); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged[service] = append(s.acknowledged[service], line)
	return nil
}

// awaitServices waits until the newest versions answer, and one container reaches the other by name.
func (s *stockSite) awaitServices() {
	s.awaitPage("web", "/", "") // so the agent runs
	for _, system := range []string{"default", "box"} {
		s.eventually(system+" has settled", func() error {
			var status api.Status
			s.query("status --system "+system, &status)
			if !status.Settled || slices.ContainsFunc(status.Instances, func(i api.Instance) bool { return !i.Ready }) {
				return errors.New(status.Summary)
			}
			return nil
		})
	}
	for service, version := range s.versions {
		s.awaitPage(service, "/", fmt.Sprintf(" v%d ", version))
	}
	s.awaitPage("front", "/call?store:8080", "")
}

// checkData checks that no acknowledged line or snapshot is gone, and that the store is sound.
func (s *stockSite) checkData() {
	for service, lines := range s.acknowledged {
		kept := s.awaitPage(service, "/state", "")
		lost := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.Contains(kept, line+"\n") })
		if len(lost) > 0 {
			s.t.Fatalf("%s has lost %d of %d acknowledged writes: %v", service, len(lost), len(lines), lost)
		}
		s.t.Logf("%s has all %d acknowledged writes", service, len(lines))
	}
	if s.lastSnapshot != "" {
		s.isonomia(0, "snapshots web --json", s.lastSnapshot)
	}
	s.isonomia(0, "check")
}

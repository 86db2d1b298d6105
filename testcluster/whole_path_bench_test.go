//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// BenchmarkWholePath measures what a visitor on another machine gets over HTTPS: static pages of nginx, and rows that an application reads from
// PostgreSQL. One side has the ingress, and the other has Caddy and the same containers under Docker.
func BenchmarkWholePath(b *testing.B) {
	Require(b)
	caddy, err := exec.LookPath("caddy")
	if err != nil {
		testkit.Missing(b, "%v (make bench)", err)
	}
	images, c := appImages(b), New(b, 2, WithoutInvariants())
	c.Node(0).Start()
	c.AwaitMembers(1)
	serveImages(b, c.Node(0), images)
	docker, front := startDockerEngine(b, images), frontServer{name: "the site", port: 443}
	docker.c.AddProgram(caddy, "caddy")
	engines := map[string]composeEngine{"ours": isonomiaEngine{c}, "docker": docker}
	for name, e := range engines {
		project := filepath.Join(e.cluster().bin, "whole-path")
		succeeded(b, os.CopyFS(project, os.DirFS(appsDir+"/whole-path")))
		for page, size := range map[string]int{"small": 1 << 10, "large": 1 << 20} {
			succeeded(b, os.WriteFile(filepath.Join(project, "site", page), []byte(strings.Repeat("x", size)), 0o644))
		}
		succeeded(b, e.up("whole-path/compose.yaml", "COMPOSE_PROFILES="+name).Failure())
		for _, path := range []string{"/small", "/rows"} {
			Await(b, name+path, appsTimeout, func() error {
				client, err := front.visit(e.cluster().Node(0), path, false)
				client.CloseIdleConnections()
				return err
			})
		}
	}

	loads := map[string][]string{
		"small-page":    {"/small", "--h1", "-c64"},
		"small-page-h2": {"/small", "-c8", "-m8"},
		"large-page":    {"/large", "--h1", "-c4"},
		"large-page-h2": {"/large", "-c4"},
		"one-row":       {"/rows?1", "-c2", "-m4"},
		"1024-rows":     {"/rows?1024", "-c4"},
	}
	m := medians{}
	for range benchRounds {
		for load, args := range loads {
			for name, e := range engines {
				const seconds = 2
				nodes := e.cluster()
				m.add(name+"-"+load+"-req/s", front.load(b, nodes.Node(1), nodes.Node(0), args[0], append(args[1:], "-D", fmt.Sprint(seconds)))/seconds)
			}
		}
	}
	for load := range loads {
		m.add(load+"-ours/docker", m.of("ours-"+load+"-req/s")/m.of("docker-"+load+"-req/s"))
	}
	m.report(b)
}

package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
	"github.com/isonomia-mesh/isonomia/node/server"
	"github.com/isonomia-mesh/isonomia/node/web"
)

// httpsCluster has a sole voter, and another manager and a worker with listeners.
type httpsCluster struct {
	*testing.T
	leader, manager, worker *testNode
	ca                      api.Authorities
	browser                 *http.Client
}

// webWay is a URL with its token.
type webWay struct{ url, token string }

func TestHTTPS_Long(t *testing.T) {
	t.Parallel()
	c := &httpsCluster{T: t, leader: startNode(t, "n1", nil)}
	awaitRoles(t, c.leader)
	c.manager, c.worker = c.join("n2", state.RoleManager), c.join("w1", state.RoleWorker)
	var err error
	c.ca, err = c.manager.Authorities(t.Context())
	c.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca.Managers + c.ca.Workers))
	c.browser = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
	defer c.browser.CloseIdleConnections()
	c.leader.deploy(echoModel(t, "n2", "1"), nil)

	c.reader()
	c.deployer()
	c.scraper()
	c.expiry()
	c.outage()
}

func (c *httpsCluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// join starts a node whose port is busy at first.
func (c *httpsCluster) join(name, role string) *testNode {
	host := ownAddress()
	busy, err := net.Listen("tcp", host+":0")
	c.must(err)
	tok, err := c.leader.CreateToken(c.Context(), api.TokenRequest{Role: role})
	c.must(err)
	n := runNode(c.T, Config{Dir: nodeDir(c.T), Name: name, Bind: host + ":0", StopServices: true, Allowed: rights.Allowed{Root: true}, Log: testLog().With("at", name),
		Token: tok.Token, Join: []string{c.leader.mesh.Addr()}, HTTPS: server.HTTPS{Listen: busy.Addr().String(), Names: []string{"ops.test"}}})
	c.awaitNote(n, "address already in use")
	c.awaitFailing(true)
	c.must(busy.Close())
	c.awaitNote(n, "HTTPS is served")
	c.awaitFailing(false)
	return n
}

// awaitFailing waits until the leader lists the problem of a listener, or none.
func (c *httpsCluster) awaitFailing(want bool) {
	await(c.T, time.Minute, func() string {
		all, err := c.leader.Overview(c.Context(), false)
		if problems := fmt.Sprint(all.Problems, err); err != nil || strings.Contains(problems, "https_failing") != want {
			return problems
		}
		return ""
	})
}

func (c *httpsCluster) awaitNote(n *testNode, want string) {
	await(c.T, time.Minute, func() string {
		if notes := fmt.Sprint(n.noted("https")); !strings.Contains(notes, want) {
			return notes
		}
		return ""
	})
}

// token returns the way to the manager with a new token.
func (c *httpsCluster) token(maker *api.Client, req api.AccessTokenRequest) webWay {
	c.Helper()
	made, err := maker.CreateAPIToken(c.Context(), req)
	c.must(err)
	return webWay{"https://" + c.manager.cfg.HTTPS.Listen, made.Token}
}

func (c *httpsCluster) client(way webWay) *api.Client {
	client, err := api.NewHTTPSClient(way.url, way.token, []byte(c.ca.Managers))
	c.must(err)
	c.Cleanup(client.Close)
	return client
}

// ui logs a person in, and does what isonomia ui does.
func (c *httpsCluster) ui(who api.Invitation) (*api.Client, webWay) {
	invited, err := c.leader.Invite(c.Context(), who)
	c.must(err)
	person, err := login.Contexts(c.TempDir()).Enter(c.Context(), "", who.Name, c.leader.mesh.Addr(), invited.Token)
	c.must(err)
	c.Cleanup(person.Close)
	local, err := web.ListenLocal(0)
	c.must(err)
	var serving sync.WaitGroup
	c.Cleanup(serving.Wait)
	serving.Go(func() { _ = local.Serve(c.Context(), dashboard.Files, person.Client()) })
	url, token, _ := strings.Cut(local.URL(), "/#token=")
	return person.Client(), webWay{url, token}
}

// open sends "METHOD PATH [BODY]".
func (c *httpsCluster) open(way webWay, request string, headers ...string) (status int, body io.ReadCloser) {
	c.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequestWithContext(c.Context(), parts[0], way.url+parts[1], strings.NewReader(parts[2]))
	c.must(err)
	req.Header.Set("Authorization", "Bearer "+way.token)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	req.Host = req.Header.Get("Host")
	resp, err := c.browser.Do(req) //nolint:bodyclose // the caller does
	c.must(err)
	return resp.StatusCode, resp.Body
}

func (c *httpsCluster) want(want int, way webWay, request string, headers ...string) string {
	c.Helper()
	status, body := c.open(way, request, headers...)
	defer body.Close()
	text, err := io.ReadAll(body)
	if status != want || err != nil {
		c.Errorf("%s %s %q: %d %.300s, %v; want %d", way.url, request, headers, status, text, err, want)
	}
	return string(text)
}

// awaitEnd fails unless the other side ends a stream.
func (c *httpsCluster) awaitEnd(stream io.ReadCloser) {
	c.Helper()
	defer stream.Close()
	patience := time.AfterFunc(time.Minute, func() { stream.Close() })
	_, _ = io.Copy(io.Discard, stream)
	if !patience.Stop() {
		c.Error("the stream stays open")
	}
}

func (c *httpsCluster) reader() {
	ann, local := c.ui(api.Invitation{Name: "ann", Systems: []string{"default"}})
	remote := c.token(ann, api.AccessTokenRequest{Name: "board"})
	c.token(c.leader.Client, api.AccessTokenRequest{Name: "foreign"})
	c.want(http.StatusOK, remote, "GET /v1/status", "Host: ops.test")
	var streams []io.ReadCloser
	for name, way := range map[string]webWay{"ann": local, "token:board": remote} {
		c.want(http.StatusOK, webWay{url: way.url}, "GET /")
		c.want(http.StatusUnauthorized, webWay{url: way.url}, "GET /v1/status")
		c.want(http.StatusForbidden, way, "GET /v1/status", "Host: other.test")
		c.want(http.StatusForbidden, way, "GET /v1/status", "Origin: https://other.test")
		c.want(http.StatusForbidden, way, "GET /v1/status?system=other")
		c.want(http.StatusForbidden, way, `POST /v1/deploy {"kind": "undeploy"}`)
		c.want(http.StatusForbidden, way, `POST /v1/compose {"kind": "undeploy"}`)
		c.want(http.StatusForbidden, way, `POST /v1/api-tokens {"name": "more", "role": "deployer"}`)
		c.want(http.StatusNotFound, way, "DELETE /v1/api-tokens/foreign")
		contains(c.T, c.want(http.StatusOK, way, `POST /v1/sequence {"steps": [{"route": "/v1/gc"}]}`), `"denied"`)
		contains(c.T, c.want(http.StatusOK, way, "GET /v1/entrance", "Origin: "+way.url), `"caller":{"name":"`+name+`","role":"reader","systems":["default"],"may_deploy":false`)
		if list := c.want(http.StatusOK, way, "GET /v1/api-tokens"); !strings.Contains(list, "board") || strings.Contains(list, "foreign") || strings.Contains(list, remote.token) {
			c.Errorf("%s sees %s", name, list)
		}
		_, stream := c.open(way, "GET /v1/events?follow=1")
		streams = append(streams, stream)
	}
	c.must(c.leader.RevokePerson(c.Context(), "ann"))
	for _, stream := range streams {
		c.awaitEnd(stream)
	}
	c.want(http.StatusUnauthorized, remote, "GET /v1/status")
	c.want(http.StatusForbidden, local, "GET /v1/status")
}

func (c *httpsCluster) deployer() {
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	way := c.token(c.leader.Client, api.AccessTokenRequest{Name: "ci", Role: state.RoleDeployer})
	ci := c.client(way)
	req := api.PlanRequest{Kind: "deploy", System: "shop", Files: map[string][]byte{"services.hcl": []byte(`service "db" { type = "sqlite-database" }`)}}
	plan, err := ci.Plan(ctx, req)
	c.must(err)
	_, err = ci.Deploy(ctx, api.DeployRequest{PlanRequest: req, Proposal: "of-ci", Base: plan.Base, Digest: plan.Digest, By: "another"})
	c.must(err)
	contains(c.T, c.want(http.StatusOK, way, "GET /v1/history?system=shop&consistent=1"), `"by":"token:ci"`)
	c.want(http.StatusForbidden, way, "POST /v1/check {}")
	contains(c.T, c.want(http.StatusOK, way, `POST /v1/gc {"packages": true}`), `"packages":[]`) // those belong to all systems

	output, session := io.Pipe()
	go func() {
		_, err := ci.Exec(ctx, api.ExecRequest{Service: "echo", Command: []string{"sh", "-c", "echo; exec sleep 600"}}, api.ExecStreams{In: strings.NewReader(""), Out: session, Errors: io.Discard})
		session.CloseWithError(err)
	}()
	_, err = output.Read(make([]byte, 1))
	c.must(err)
	c.must(c.leader.RevokeAPIToken(ctx, "ci"))
	c.awaitEnd(output)
	c.want(http.StatusUnauthorized, way, "GET /v1/status")

	var record strings.Builder
	for _, n := range []*testNode{c.leader, c.manager} {
		entries, _ := n.audit.Tail(100)
		for _, e := range entries {
			fmt.Fprintln(&record, e.By, e.Message)
		}
	}
	contains(c.T, record.String(), "ann api-tokens board: done", "token:board deploy undeploy: refused", "token:ci deploy", "delete api-tokens/ci: done")
}

func (c *httpsCluster) scraper() {
	metrics := c.token(c.leader.Client, api.AccessTokenRequest{Name: "prometheus", Role: state.RoleMetrics})
	admin := c.token(c.leader.Client, api.AccessTokenRequest{Name: "admin", Role: state.RoleAdmin})
	admin.url = "https://" + c.worker.cfg.HTTPS.Listen
	for _, way := range []webWay{metrics, {admin.url, metrics.token}} {
		contains(c.T, c.want(http.StatusOK, way, "GET /metrics"), "isonomia_")
		c.want(http.StatusForbidden, way, "GET /v1/status")
		c.want(http.StatusForbidden, way, `POST /v1/api-tokens {"name": "more", "role": "metrics"}`)
	}
	c.want(http.StatusNotFound, admin, "GET /")
	contains(c.T, c.want(http.StatusUnauthorized, admin, "GET /v1/status"), "w1 is a worker")
	_, err := c.client(admin).Version(c.Context())
	contains(c.T, fmt.Sprint(err), "cannot be trusted")
}

func (c *httpsCluster) expiry() {
	way := c.token(c.leader.Client, api.AccessTokenRequest{Name: "brief", TTL: time.Second})
	_, stream := c.open(way, "GET /v1/events?follow=1")
	c.awaitEnd(stream)
	contains(c.T, c.want(http.StatusUnauthorized, way, "GET /v1/status"), "expired")
}

// outage: the dashboard goes on without the leader, and a token can only read.
func (c *httpsCluster) outage() {
	_, local := c.ui(api.Invitation{Name: "bob"})
	admin := c.token(c.manager.Client, api.AccessTokenRequest{Name: "last", Role: state.RoleAdmin})
	c.want(http.StatusOK, local, "GET /v1/version")
	c.leader.stop()
	contains(c.T, c.want(http.StatusOK, local, "GET /v1/version"), `"n2"`)
	c.want(http.StatusOK, admin, "GET /v1/members")
	c.want(http.StatusServiceUnavailable, admin, "POST /v1/recover {}")
}

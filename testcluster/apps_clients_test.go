//go:build linux

package testcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"image"
	"image/png"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// appClient uses an application through its own API.
type appClient interface {
	// setUp does what the owner does after the first start. shell runs a command in the container.
	setUp(t *testing.T, shell func(command ...string) Result)
	// write stores a row that is named after w, and a file with its content.
	write(w appWrite) error
	// rows returns the path of each row's file, by the row's name.
	rows() (map[string]string, error)
	content(name string) []byte
}

// appWrite is the number of a write.
type appWrite int

const appWritePrefix = "write-"

func (w appWrite) String() string { return fmt.Sprint(appWritePrefix, int(w)) }

// appBrowser reaches a published port from outside the nodes. Its URLs stay the same when it is led to another node.
type appBrowser struct {
	ctx    context.Context
	port   uint16
	node   atomic.Pointer[Node]
	client *http.Client
	header http.Header
}

// appPatience is how long a client waits for an answer.
const appPatience = 30 * time.Second

func newAppBrowser(t *testing.T, port uint16) *appBrowser {
	jar, err := cookiejar.New(nil)
	succeeded(t, err)
	b := &appBrowser{ctx: t.Context(), port: port, header: http.Header{}}
	b.client = &http.Client{Jar: jar, Timeout: appPatience, Transport: &http.Transport{DialContext: b.dial, DisableKeepAlives: true}}
	return b
}

// dial gives up early, and notices a rebooted peer soon, so that TCP's back-off does not count as the application's outage.
func (b *appBrowser) dial(ctx context.Context, network, _ string) (conn net.Conn, err error) {
	n := b.node.Load()
	dialer := net.Dialer{Timeout: 300 * time.Millisecond, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 2}}
	err = inside(n.c.network.sw.pid, []space{spaceNet}, func() error {
		conn, err = dialer.DialContext(ctx, network, netip.AddrPortFrom(n.Address(), b.port).String())
		return err
	})
	return conn, err
}

func (b *appBrowser) origin() string { return fmt.Sprint("http://localhost:", b.port) }

// send decodes the answer into a *[]byte as it is, and into anything else but nil as JSON.
func (b *appBrowser) send(method, path, contentType string, body []byte, answer any) error {
	request, err := http.NewRequestWithContext(b.ctx, method, b.origin()+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header = b.header.Clone()
	if contentType != "" {
		request.Header.Set("Content-Type", contentType)
	}
	response, err := b.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %.300q", method, path, response.Status, text)
	}
	switch answer := answer.(type) {
	case nil:
		return nil
	case *[]byte:
		*answer = text
		return nil
	}
	return json.Unmarshal(text, answer)
}

func (b *appBrowser) get(path string, answer any) error {
	return b.send(http.MethodGet, path, "", nil, answer)
}

func (b *appBrowser) await(t *testing.T, path string) {
	t.Helper()
	Await(t, path, smokeTimeout, func() error { return b.get(path, nil) })
}

func (b *appBrowser) submit(path, form string) error {
	return b.send(http.MethodPost, path, "application/x-www-form-urlencoded", []byte(form), nil)
}

type jsonObject map[string]any

func (b *appBrowser) post(path string, object jsonObject, answer any) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	return b.send(http.MethodPost, path, "application/json", body, answer)
}

func (b *appBrowser) upload(path, field, name string, content []byte, answer any) error {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	file, err := form.CreateFormFile(field, name)
	if err != nil {
		return err
	}
	file.Write(content)
	form.Close()
	return b.send(http.MethodPost, path, form.FormDataContentType(), body.Bytes(), answer)
}

// allPages reads a list until a page is empty. path gets the number of the page, from 1, and of the items before it.
func allPages[T any](b *appBrowser, path func(page, offset int) string) (all []T, err error) {
	for page := 1; ; page++ {
		var items []T
		if err := b.get(path(page, len(all)), &items); err != nil || len(items) == 0 {
			return all, err
		}
		all = append(all, items...)
	}
}

// wordpressClient writes posts with a picture each.
type wordpressClient struct{ *appBrowser }

const (
	wordpressAPI     = "/?rest_route=/wp/v2"
	wordpressInstall = "weblog_title=Notes&user_name=admin&admin_password=x&admin_password2=x&admin_email=admin@example.org&blog_public=0"
)

func (c wordpressClient) setUp(t *testing.T, _ func(...string) Result) {
	c.await(t, "/wp-admin/install.php")
	succeeded(t, c.submit("/wp-admin/install.php?step=2", wordpressInstall))
	succeeded(t, c.submit("/wp-login.php", "log=admin&pwd=x&redirect_to=/"))
	var nonce []byte
	succeeded(t, c.get("/wp-admin/admin-ajax.php?action=rest-nonce", &nonce))
	c.header.Set("X-WP-Nonce", string(nonce))
}

func (wordpressClient) content(name string) []byte {
	picture := image.NewGray(image.Rect(0, 0, 64, 64))
	copy(picture.Pix, name)
	var file bytes.Buffer
	png.Encode(&file, picture)
	return file.Bytes()
}

func (c wordpressClient) write(w appWrite) error {
	name := w.String()
	var picture struct{ ID int }
	if err := c.upload(wordpressAPI+"/media", "file", "picture-"+name+".png", c.content(name), &picture); err != nil {
		return err
	}
	return c.post(wordpressAPI+"/posts", jsonObject{"title": name, "status": "publish", "featured_media": picture.ID}, new(jsonObject))
}

func (c wordpressClient) rows() (map[string]string, error) {
	type item struct {
		ID      int
		Slug    string
		Picture int    `json:"featured_media"`
		URL     string `json:"source_url"`
	}
	list := func(kind string) ([]item, error) {
		return allPages[item](c.appBrowser, func(_, offset int) string {
			return fmt.Sprintf("%s/%s&_fields=id,slug,featured_media,source_url&orderby=id&per_page=100&offset=%d", wordpressAPI, kind, offset)
		})
	}
	pictures, err := list("media")
	if err != nil {
		return nil, err
	}
	paths := map[int]string{}
	for _, picture := range pictures {
		paths[picture.ID] = strings.TrimPrefix(picture.URL, c.origin())
	}
	posts, err := list("posts")
	rows := map[string]string{}
	for _, post := range posts {
		if post.Picture != 0 {
			rows[post.Slug] = paths[post.Picture]
		}
	}
	return rows, err
}

// giteaClient writes issues with an attachment each, and now and then a branch with a commit.
type giteaClient struct {
	*appBrowser
	// sshPort is where it pushes its commits. Without one, the API makes them.
	sshPort int
	// dir has its repository, its key, and the host key that it saw first.
	dir string
}

const (
	giteaRepo = "/api/v1/repos/owner/notes"
	// writesPerCommit keeps commits rare, because each starts Gitea's program several times as a hook.
	writesPerCommit = 8
)

func (c *giteaClient) setUp(t *testing.T, shell func(...string) Result) {
	c.await(t, "/api/healthz")
	r := shell("gosu", "git", "gitea", "admin", "user", "create", "--username=owner", "--email=owner@example.org", "--random-password", "--must-change-password=false", "--access-token")
	deployed(t, r)
	_, rest, found := strings.Cut(r.Stdout, "successfully created... ")
	if !found {
		t.Fatalf("no token in %q", r.Stdout)
	}
	c.header.Set("Authorization", "token "+strings.Fields(rest)[0])
	succeeded(t, c.post("/api/v1/user/repos", jsonObject{"name": "notes", "auto_init": true}, nil))
	if c.sshPort == 0 {
		return
	}
	c.dir = t.TempDir()
	runHere(t, "git", "init", c.dir)
	runHere(t, "ssh-keygen", "-t", "ed25519", "-N", "", "-f", c.dir+"/key")
	key, err := os.ReadFile(c.dir + "/key.pub")
	succeeded(t, err)
	succeeded(t, c.post("/api/v1/user/keys", jsonObject{"title": "laptop", "key": string(key)}, nil))
}

func (*giteaClient) content(name string) []byte { return bytes.Repeat([]byte(name+"\n"), 1000) }

func (c *giteaClient) write(w appWrite) error {
	name := w.String()
	switch {
	case w%writesPerCommit != 0:
		return c.openIssue(name)
	case c.sshPort != 0:
		return c.push(name)
	}
	return c.post(giteaRepo+"/contents/note", jsonObject{"new_branch": name, "content": c.content(name)}, nil)
}

func (c *giteaClient) openIssue(name string) error {
	var issue struct{ Number int }
	if err := c.post(giteaRepo+"/issues", jsonObject{"title": name}, &issue); err != nil {
		return err
	}
	return c.upload(fmt.Sprintf("%s/issues/%d/assets", giteaRepo, issue.Number), "attachment", name+".txt", c.content(name), nil)
}

// push fails if the host key has changed since the first push.
func (c *giteaClient) push(name string) error {
	const (
		script = `cat >note; git add note; commit=$(git -c user.name=owner -c user.email=owner@example.org commit-tree -m "$1" $(git write-tree))
			exec git push -q "$0" "$commit:refs/heads/$1"`
		ssh = "ssh -F none -i key -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=2 " +
			"-o UserKnownHostsFile=known_hosts -o HostKeyAlias=gitea -o StrictHostKeyChecking=accept-new"
	)
	ctx, cancel := context.WithTimeout(c.ctx, appPatience)
	defer cancel()
	n := c.node.Load()
	var output boundedBuffer
	cmd := exec.CommandContext(ctx, "sh", "-ec", script, fmt.Sprintf("ssh://git@%s:%d/owner/notes.git", n.Address(), c.sshPort), name)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_SSH_COMMAND=" + ssh}
	cmd.Stdin = bytes.NewReader(c.content(name))
	cmd.Stderr = &output
	cmd.WaitDelay = appPatience
	if err := n.c.network.sw.start(cmd, []space{spaceNet}); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("push to %s: %w: %s", n.Name, err, output.String())
	}
	return nil
}

func (c *giteaClient) rows() (map[string]string, error) {
	type item struct {
		Name, Title string
		Assets      []struct{ UUID string }
	}
	list := func(kind string) ([]item, error) {
		return allPages[item](c.appBrowser, func(page, _ int) string { return fmt.Sprintf("%s/%s?limit=50&page=%d", giteaRepo, kind, page) })
	}
	issues, err := list("issues")
	if err != nil {
		return nil, err
	}
	rows := map[string]string{}
	for _, issue := range issues {
		for _, attachment := range issue.Assets {
			rows[issue.Title] = "/attachments/" + attachment.UUID
		}
	}
	branches, err := list("branches")
	for _, branch := range branches {
		if strings.HasPrefix(branch.Name, appWritePrefix) {
			rows[branch.Name] = giteaRepo + "/raw/note?ref=" + branch.Name
		}
	}
	return rows, err
}

// nodeREDClient writes flows, each of which serves a page.
type nodeREDClient struct{ *appBrowser }

func (c nodeREDClient) setUp(t *testing.T, _ func(...string) Result) {
	Await(t, "a first flow", smokeTimeout, func() error { return c.addFlow("home") })
}

func (nodeREDClient) content(name string) []byte { return []byte("the page of " + name) }

func (c nodeREDClient) write(w appWrite) error { return c.addFlow(w.String()) }

func (c nodeREDClient) addFlow(name string) error {
	return c.post("/flow", jsonObject{"label": name, "nodes": []jsonObject{
		{"id": name + "-in", "type": "http in", "x": 100, "y": 50, "method": "get", "url": "/" + name, "wires": [][]string{{name + "-page"}}},
		{"id": name + "-page", "type": "template", "x": 300, "y": 50, "template": string(c.content(name)), "wires": [][]string{{name + "-out"}}},
		{"id": name + "-out", "type": "http response", "x": 500, "y": 50, "wires": [][]string{}},
	}}, nil)
}

func (c nodeREDClient) rows() (map[string]string, error) {
	var nodes []struct{ Type, Label string }
	err := c.get("/flows", &nodes)
	rows := map[string]string{}
	for _, node := range nodes {
		if node.Type == "tab" {
			rows[node.Label] = "/" + node.Label
		}
	}
	return rows, err
}

package client

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/locate"
)

// Config says how to reach a cluster. The zero value finds the cluster in the same way as the command line.
type Config struct {
	// Node is a socket, a node's data directory, the directory of a login, or an https:// URL. The default is $ISONOMIA_NODE, else the user's own
	// agent, else the user's login, else the machine's agent. Requests that a worker node's socket would refuse are sent with the user's login
	// instead.
	Node string
	// Token is the API token for a URL. The default is $ISONOMIA_API_TOKEN.
	Token string
	// CA holds the PEM certificates to trust for a URL. The default is the file $ISONOMIA_CA_FILE, or else the system's roots.
	CA []byte
	// Getenv reads the environment. The default is os.Getenv.
	Getenv func(name string) string
	// Context names one of the user's logins, as an alternative to Node. It defaults to $ISONOMIA_CONTEXT if neither Node nor $ISONOMIA_NODE is set.
	Context string
}

// Resolved returns cfg with the defaults from the environment.
func (cfg Config) Resolved() Config {
	if cfg.Getenv == nil {
		cfg.Getenv = os.Getenv
	}
	if cfg.Context == "" {
		cfg.Node = cmp.Or(cfg.Node, cfg.Getenv("ISONOMIA_NODE"))
	}
	if cfg.Node == "" {
		cfg.Context = cmp.Or(cfg.Context, cfg.Getenv("ISONOMIA_CONTEXT"))
	}
	return cfg
}

// OpenLogin reads the login that cfg names, or else the user's current login. cfg must come from Resolved.
func (cfg Config) OpenLogin() (*login.Login, error) {
	l, err := login.Contexts(cmp.Or(cfg.Node, login.Dir(cfg.Getenv))).Open(cfg.Context)
	if err != nil {
		return nil, err
	}
	l.AlsoTry(strings.Fields(strings.ReplaceAll(cfg.Getenv("ISONOMIA_MANAGERS"), ",", " "))...)
	return l, nil
}

// Client makes changes to a cluster through one node. Only API is required. A Client is safe for concurrent use; to give one change its own Progress
// callbacks, use a copy of the Client.
type Client struct {
	API      *api.Client
	Progress Progress
	// CacheDir is where downloaded packages and images are cached. The default is the user's cache directory.
	CacheDir string
	// MaxRetryTime, if positive, caps how long a failed step is retried. The defaults range from 5 s to 2 minutes, depending on the step.
	MaxRetryTime time.Duration

	login           *login.Login
	loginIsFallback bool // the login is used only for requests that a worker node's socket refuses
}

// Login returns the login with which all requests are sent, or nil if the client talks to one node directly.
func (c *Client) Login() *login.Login {
	if c.loginIsFallback {
		return nil
	}
	return c.login
}

// Connect returns a client, which opens its connection at the first request. With a login, it switches to another manager when one fails; otherwise
// it waits for its node to come back.
func Connect(cfg Config) (*Client, error) {
	if cfg = cfg.Resolved(); cfg.Node != "" && cfg.Context != "" {
		return nil, &api.Error{Code: api.CodeUsage, Message: "both a node and a context are given", Hint: "use either --node or --context, not both"}
	}
	c := &Client{CacheDir: pack.CacheDir(cfg.Getenv)}
	if err := c.connect(cfg, runtime.GOOS); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Client) connect(cfg Config, goos string) (err error) {
	if strings.HasPrefix(cfg.Node, "https:") || strings.HasPrefix(cfg.Node, "http:") {
		c.API, err = newHTTPSClient(cfg)
		return err
	}
	if cfg.Node != "" || cfg.Context != "" || goos != "linux" || !locate.HasOwnAgent() {
		l, err := cfg.OpenLogin()
		if err == nil {
			c.API, c.login = l.Client(), l
			return nil
		}
		_, noSocket := os.Stat(locate.Socket(cfg.Node))
		unusable := len(login.Contexts(cmp.Or(cfg.Node, login.Dir(cfg.Getenv))).Names()) > 0
		switch {
		case cfg.Context != "" || api.CodeOf(err) == api.CodeUsage:
			return err
		case unusable && noSocket != nil && goos == "linux":
			return &api.Error{Code: api.CodeUnreachable, Message: err.Error()}
		}
		if cfg.Node == "" && goos != "linux" { // agents run only on Linux, so there is no local socket to try
			return notLoggedInError(err)
		}
	}
	c.API = api.NewClient(locate.Socket(cfg.Node))
	if l, err := login.Open(login.Dir(cfg.Getenv)); err == nil {
		both := &socketOrLoginTransport{socket: c.API, login: l.Client(), cluster: l.Person().Cluster}
		c.API, c.login, c.loginIsFallback = api.NewClientWithTransport(c.API.Socket(), both), l, true
	}
	return nil
}

func notLoggedInError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return &api.Error{Code: api.CodeUnreachable, Message: "you are not logged in to a cluster",
			Hint: "on a node, run isonomia people invite NAME; then here, isonomia login NAME@HOST --token-file FILE"}
	}
	return err
}

func newHTTPSClient(cfg Config) (_ *api.Client, err error) {
	token := strings.TrimSpace(cmp.Or(cfg.Token, cfg.Getenv("ISONOMIA_API_TOKEN")))
	if token == "" {
		return nil, &api.Error{Code: api.CodeUsage, Message: "without an API token, nodes are reached through their Unix socket only",
			Hint: "set $ISONOMIA_API_TOKEN (isonomia api-token create NAME), or give the path of a node's socket, for example " + locate.SystemDataDir + "/" + locate.SocketName}
	}
	if file := cfg.Getenv("ISONOMIA_CA_FILE"); file != "" && cfg.CA == nil {
		if cfg.CA, err = os.ReadFile(file); err != nil {
			return nil, &api.Error{Code: api.CodeUsage, Message: "read $ISONOMIA_CA_FILE: " + err.Error(), Hint: "create the file with: isonomia ca > FILE"}
		}
	}
	return api.NewHTTPSClient(cfg.Node, token, cfg.CA)
}

// Close closes the connections, and lets the node delete packages that were uploaded but not deployed.
func (c *Client) Close() {
	_ = c.API.EndUpload(context.Background()) // if this fails, the node ends the upload after a timeout
	c.API.Close()
	if c.login != nil {
		c.login.Close()
	}
}

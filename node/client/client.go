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

	"github.com/isonomia-mesh/isonomia/cli/login"
	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/internal/locate"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Config says how to reach a cluster. The zero value finds it as the command line does.
type Config struct {
	// Node is a socket, a node's data directory, the directory of a login, or an https:// URL. The default is
	// $ISONOMIA_NODE, else the user's own agent, else the user's login, else the machine's agent. What the socket of a
	// worker would refuse is sent with the user's login.
	Node string
	// Token is the API token for a URL. The default is $ISONOMIA_API_TOKEN.
	Token string
	// CA has the certificates to trust for a URL, as PEM. The default is the file $ISONOMIA_CA_FILE, else the system's.
	CA []byte
	// Getenv reads the environment. The default is os.Getenv.
	Getenv func(name string) string
	// Context names one of the user's logins, instead of Node. If neither is set, nor $ISONOMIA_NODE, the default is
	// $ISONOMIA_CONTEXT.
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

// OpenLogin reads the login that a resolved cfg names, or the user's current one.
func (cfg Config) OpenLogin() (*login.Login, error) {
	l, err := login.Contexts(cmp.Or(cfg.Node, login.Dir(cfg.Getenv))).Open(cfg.Context)
	if err != nil {
		return nil, err
	}
	l.AlsoTry(strings.Fields(strings.ReplaceAll(cfg.Getenv("ISONOMIA_MANAGERS"), ",", " "))...)
	return l, nil
}

// Client makes changes through one node. Only API is required. It is safe for concurrent use; for callbacks of its own,
// give a change a copy of the Client.
type Client struct {
	API      *api.Client
	Progress Progress
	// CacheDir keeps downloads. The default is the user's cache directory.
	CacheDir string
	// MaxRetryTime, if positive, shortens how long a failed step is tried again: by default between 5 s and 2 minutes.
	MaxRetryTime time.Duration

	login        *login.Login
	besideSocket bool // the login is only for what a worker refuses
}

// Login returns the login that all requests are sent with; nil if the client talks to one node.
func (c *Client) Login() *login.Login {
	if c.besideSocket {
		return nil
	}
	return c.login
}

// Connect returns a client, which connects with its first request. With a login it moves on to another manager when one
// fails; otherwise it waits for its node to return.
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
		c.API, err = overHTTPS(cfg)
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
		if cfg.Node == "" && goos != "linux" { // there can be no agent
			return notLoggedIn(err)
		}
	}
	c.API = api.NewClient(locate.Socket(cfg.Node))
	if l, err := login.Open(login.Dir(cfg.Getenv)); err == nil {
		both := &socketAndLogin{socket: c.API, login: l.Client(), cluster: l.Person().Cluster}
		c.API, c.login, c.besideSocket = api.NewClientWithTransport(c.API.Socket(), both), l, true
	}
	return nil
}

func notLoggedIn(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return &api.Error{Code: api.CodeUnreachable, Message: "you are not logged in to a cluster",
			Hint: "on a node, run isonomia people invite NAME; then here, isonomia login NAME@HOST --token-file FILE"}
	}
	return err
}

func overHTTPS(cfg Config) (_ *api.Client, err error) {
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

// Close ends the connections, and lets the node delete the packages that were uploaded but not deployed.
func (c *Client) Close() {
	_ = c.API.EndUpload(context.Background()) // otherwise the node ends it after a time
	c.API.Close()
	if c.login != nil {
		c.login.Close()
	}
}

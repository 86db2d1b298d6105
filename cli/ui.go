package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/dashboard"
	"github.com/isonomia-mesh/isonomia/node/web"
)

// defaultUIPort is the dashboard's preferred port. A fixed port lets ssh tunnels and the browser's stored settings survive a restart.
const defaultUIPort = 7879

func newUICommand(c *console) *cobra.Command {
	var port int
	var open bool
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Serve the web dashboard on this machine, and print its URL",
		Long: "Serve the web dashboard on 127.0.0.1 until you press Ctrl-C, and print its URL. The command works on a node, and on any\n" +
			"computer that is logged in to a cluster. Anybody who has the URL and can reach the port acts under your name and with your\n" +
			"permissions.\n\n" +
			"To open the dashboard from another computer, forward any local port to it, for example: ssh -L 7879:127.0.0.1:7879 HOST",
		Example: "  isonomia ui --open\n  isonomia ui --port 9000 --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			if port < 0 || port > math.MaxUint16 {
				return usagef("for example --port 9000", "--port must be between 0 and %d", math.MaxUint16)
			}
			if _, err := client.Version(cmd.Context()); err != nil {
				return err
			}
			local, err := listenForUI(port, cmd.Flags().Changed("port"))
			if err != nil {
				return err
			}
			return c.serveUI(cmd.Context(), local, client, open)
		}),
	}
	cmd.Flags().IntVar(&port, "port", defaultUIPort, "TCP `PORT`; 0 selects any free port, as does the default if that port is in use")
	cmd.Flags().BoolVar(&open, "open", false, "open the dashboard in a browser")
	return cmd
}

func listenForUI(port int, chosen bool) (*web.Local, error) {
	local, err := web.ListenLocal(port)
	if err != nil && !chosen {
		return web.ListenLocal(0)
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, Message: err.Error(), Hint: "Choose another --port, or 0 for any free port."}
	}
	return local, nil
}

func (c *console) serveUI(ctx context.Context, local *web.Local, client *api.Client, open bool) error {
	if !c.json {
		fmt.Fprintln(c.out, local.URL())
		fmt.Fprintln(c.err, "The dashboard runs until you press Ctrl-C. Keep the URL private: anybody who has it can act with your permissions.")
	} else if err := c.printLine(map[string]string{"url": local.URL()}); err != nil {
		return err
	}
	if open {
		page, err := openBrowser(c.getenv("BROWSER"), local.URL())
		defer os.Remove(page)
		if err != nil {
			c.warn(fmt.Sprintf("no browser was opened: %v", err))
		}
	}
	return local.Serve(ctx, dashboard.Files, client)
}

// openBrowser opens url through a private redirect file, because every local user can read the browser's arguments. The caller removes the file.
func openBrowser(program, url string) (page string, err error) {
	f, err := os.CreateTemp("", "isonomia-ui-*.html")
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintf(f, `<!doctype html><meta http-equiv="refresh" content="0;url=%s"><a href="%[1]s">Isonomia</a>`, url)
	if err := errors.Join(err, f.Close()); err != nil {
		return f.Name(), err
	}
	switch {
	case program != "":
	case runtime.GOOS == "darwin":
		program = "open"
	case runtime.GOOS == "windows":
		program = "explorer"
	default:
		program = "xdg-open"
	}
	browser := exec.Command(program, f.Name())
	if err := browser.Start(); err != nil {
		return f.Name(), err
	}
	go func() { _ = browser.Wait() }()
	return f.Name(), nil
}

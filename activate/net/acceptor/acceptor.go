// Package acceptor runs a program for each connection, as inetd does with "nowait". The connection is the program's standard input and
// output. The acceptor is the main process of such a service, and runs as the service's user while the service is awake.
package acceptor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// socket is the descriptor that listens.
const socket = 3

// A client waits while the keeper starts this program as an acceptor. So it begins here, before the slow initialization of
// packages that it does not need, such as the schema library of the Compose loader.
func init() {
	if len(os.Args) < 4 || os.Args[0] != "/proc/self/exe" || os.Args[1] != "accept" {
		return
	}
	atOnce, err := strconv.Atoi(os.Args[2])
	if err != nil || atOnce < 1 {
		return // the command line reports it
	}
	if err := Run(atOnce, os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "isonomia:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Run accepts connections and runs argv for each, at most atOnce at a time; other connections wait in the backlog. It
// returns after TERM or INT, once all programs have ended.
func Run(atOnce int, argv []string) error {
	f := os.NewFile(socket, "socket")
	l, err := net.FileListener(f)
	if err != nil {
		return fmt.Errorf("take over the listening socket: %w", err)
	}
	f.Close()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	sayReady()
	slots := make(chan struct{}, atOnce)
	var programs sync.WaitGroup
	defer programs.Wait()
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		c, err := l.Accept()
		switch {
		case ctx.Err() != nil && err != nil:
			return nil
		case err != nil: // out of descriptors, or the client has gone: there will be others
			<-slots
			time.Sleep(10 * time.Millisecond)
			continue
		}
		programs.Go(func() {
			defer func() { <-slots }()
			if err := serve(c, argv); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		})
	}
}

// serve runs the program for a connection. The program's exit status is ignored.
func serve(c net.Conn, argv []string) error {
	from := c.RemoteAddr()
	f, err := c.(interface{ File() (*os.File, error) }).File()
	c.Close()
	if err != nil {
		return err
	}
	program := exec.Command(argv[0], argv[1:]...)
	program.Stdin, program.Stdout, program.Stderr = f, f, os.Stderr
	if from, ok := from.(*net.TCPAddr); ok {
		program.Env = append(os.Environ(), "REMOTE_ADDR="+from.IP.String(), fmt.Sprintf("REMOTE_PORT=%d", from.Port))
	}
	err = syscall.SetNonblock(int(f.Fd()), false) // programs expect blocking descriptors
	if err == nil {
		err = program.Start()
	}
	f.Close()
	if err != nil {
		return fmt.Errorf("serve %v: %w", from, err)
	}
	if err := program.Wait(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		return fmt.Errorf("serve %v: %w", from, err)
	}
	return nil
}

// sayReady tells the keeper that the acceptor accepts (sd_notify(3)).
func sayReady() {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return
	}
	if c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"}); err == nil {
		_, _ = c.Write([]byte("READY=1"))
		c.Close()
	}
	_ = os.Unsetenv("NOTIFY_SOCKET") // the programs must not notify the keeper
}

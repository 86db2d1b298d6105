package process

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// The output of a program mostly tells what is wrong with it. These functions find causes that the program does not
// report.

// cannotRun returns the usual cause of an exec error for a program that is known to exist.
func cannotRun(path string, errno syscall.Errno) string {
	interpreter, line := firstLine(path)
	switch {
	case strings.HasSuffix(line, "\r"):
		return "the script's first line ends with a carriage return: save the script with Unix line endings"
	case errno == syscall.ENOENT && interpreter != "":
		return fmt.Sprintf("the interpreter in the script's first line, %s, is not on this node", interpreter)
	case errno == syscall.ENOENT:
		return "the program's dynamic loader or one of its libraries is missing: build the program for this node's operating system, or link it statically (CGO_ENABLED=0 for Go)"
	case errno == syscall.EACCES && noexec(path):
		return fmt.Sprintf("the file system of %s is mounted with noexec", filepath.Dir(path))
	case errno == syscall.EACCES && interpreter != "" && noexec(interpreter):
		return fmt.Sprintf("the file system of the script's interpreter %s is mounted with noexec", interpreter)
	case errno == syscall.EACCES && interpreter != "":
		return fmt.Sprintf("the service's user may not run the script or its interpreter %s, or may not enter a directory above them or above the working directory", interpreter)
	case errno == syscall.EACCES:
		return "the service's user may not run the program, or may not enter a directory above it or above the working directory"
	case errno == syscall.ENOEXEC:
		return "the file is not an executable for this machine, and its first line specifies no interpreter (#!)"
	}
	return ""
}

// firstLine returns the interpreter of a script, and the line that names it; "" if path is not a script.
func firstLine(path string) (interpreter, line string) {
	f, err := os.Open(path)
	if err != nil {
		return "", ""
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := f.Read(head)
	first, _, _ := bytes.Cut(head[:n], []byte("\n"))
	text, ok := strings.CutPrefix(string(first), "#!")
	if fields := strings.Fields(text); ok && len(fields) > 0 {
		return fields[0], text
	}
	return "", ""
}

func noexec(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Flags&unix.ST_NOEXEC != 0
}

// causeOf returns the hint for a program's unexpected end, or "".
func causeOf(in activate.Instance, st keeper.Status, output []string) string {
	if in.Spec.Launch.Image && st.Exit.Code > 0 && !st.Exit.Left && !st.Exit.OutOfMemory {
		return suggestContainer(in, output)
	}
	return cmp.Or(whyEnded(in, st), whereToWrite(output))
}

// whyEnded returns the probable cause of a program's unexpected end, or "".
func whyEnded(in activate.Instance, st keeper.Status) string {
	e := st.Exit
	switch {
	case e.Left:
		return "the program left other processes running, as a daemon does: make the program stay in the foreground (options such as --foreground, --no-daemon or -D)"
	case e.Code == 0 && e.Signal == 0:
		return "a service must keep running; its standard input is empty, so a program that reads standard input exits immediately"
	case e.Code > 0 && !in.Spec.Floating && in.Spec.User != "root":
		for _, name := range sortedPorts(in.Spec) {
			if n := in.Spec.Ports[name]; n < firstFreePort() {
				return fmt.Sprintf("a program needs privileges to listen on port %d; %s", n, suggest.InLanguage(in.Spec.OfCompose, "choose a higher port, or run it as root",
					fmt.Sprintf("make the program listen on self.port.%s instead, by passing that in its command or env: connections to port %d will then reach the program", name, n)))
			}
		}
	}
	return ""
}

// whereToWrite returns a hint if the output shows a denied file access. Most such programs try to write to their package, or to /var.
func whereToWrite(output []string) string {
	said := strings.ToLower(strings.Join(output, "\n"))
	for _, refused := range []string{"permission denied", "read-only file system", "eacces", "erofs"} {
		if strings.Contains(said, refused) {
			return "if the program tried to write a file: its package is read-only, but it may write to $STATE_DIRECTORY and $TMPDIR"
		}
	}
	return ""
}

// firstFreePort returns the lowest unprivileged port.
func firstFreePort() int {
	b, _ := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	n := 1024
	_, _ = fmt.Sscan(string(b), &n)
	return n
}

// whereItListens returns a hint if the program listens somewhere other than on its ports, or "".
func (m *Module) whereItListens(ctx context.Context, in activate.Instance, st keeper.Status) string {
	if len(in.Spec.Ports) == 0 {
		return ""
	}
	var hint string
	_ = probeInInstanceNetwork(in, func(ctx context.Context, s activate.Spec) error {
		found := activate.Listening(func(pid int) bool {
			id, err := m.keeper.Owner(ctx, pid)
			return err == nil && id == st.ID
		})
		hint = listensElsewhere(s, found)
		return nil
	})(ctx, st.PID)
	return hint
}

// listensElsewhere compares the ports of a program with where it listens. Pure.
func listensElsewhere(s activate.Spec, found []netip.AddrPort) string {
	at, ipv6 := make([]string, len(found)), strings.Contains(s.Host, ":")
	for i, a := range found {
		at[i] = a.String()
	}
	for _, name := range sortedPorts(s) {
		n, here, reached := s.Ports[name], "", false
		for _, a := range found {
			if int(a.Port()) == n {
				here = a.String()
				reached = reached || a.Addr().IsUnspecified() && (a.Addr().Is6() || !ipv6) || a.Addr().String() == s.Host
			}
		}
		switch {
		case reached || len(found) == 0:
		case s.Launch.OwnPorts()[name] != 0 && here == "":
			return fmt.Sprintf("the program listens, but not on port %d, to which the service's port %s is forwarded", s.Launch.OwnPorts()[name], name)
		case s.Launch.Container.Enabled:
			return fmt.Sprintf("the program listens on %s only: configure it to listen on 0.0.0.0", here)
		case here != "" && ipv6:
			return fmt.Sprintf("the program listens on %s only, and this node has an IPv6 address: configure the program to listen on self.host, or on [::]", here)
		case here != "":
			return fmt.Sprintf("the program listens on %s only: configure it to listen on self.host, or on all addresses", here)
		default:
			return fmt.Sprintf("the program listens on %s instead: configure it to listen on self.port.%s", strings.Join(at, " and "), name)
		}
	}
	return ""
}

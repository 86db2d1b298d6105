package keeper

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxNotify     = 4096 // bytes of one message
	maxNotifyText = 512  // bytes of STATUS= that are kept

	maxMore     = 24 * time.Hour // the longest EXTEND_TIMEOUT_USEC
	barrierName = "ISONOMIA_BARRIER"
)

// maxSocketName is the longest path that a socket's address holds, in bytes.
const maxSocketName = 107

// notifyDir returns the directory of the notify sockets. They are not in the services' directories, whose paths may be
// too long for a socket address.
func notifyDir(dir string) string { return filepath.Join(dir, "notify") }

// clearNotify makes the directory anew: sockets of an earlier keeper lead nowhere.
func clearNotify(dir string) error {
	if err := os.RemoveAll(notifyDir(dir)); err != nil {
		return fmt.Errorf("remove old notify sockets: %w", err)
	}
	if err := os.Mkdir(notifyDir(dir), 0o755); err != nil {
		return fmt.Errorf("make directory for notify sockets: %w", err)
	}
	return nil
}

// NotifyPath returns the path for the notify socket of start id, for Spec.Notify and $NOTIFY_SOCKET. It is "" if DIR is so deep
// that no program could connect to it.
func (c *Client) NotifyPath(id string) string {
	dir, err := filepath.Abs(c.dir)
	if err != nil {
		return ""
	}
	sum := sha256.Sum256([]byte(id))
	if p := filepath.Join(notifyDir(dir), hex.EncodeToString(sum[:8])); len(p) <= maxSocketName {
		return p
	}
	return ""
}

// notice is what a message to the notify socket said, as sd_notify(3) has it.
type notice struct {
	ready, reloading, stopping bool
	ping, hung                 bool // WATCHDOG=1, WATCHDOG=trigger
	text                       string
	hasText                    bool
	more                       time.Duration      // EXTEND_TIMEOUT_USEC
	main                       int                // MAINPID
	barrier                    string             // the keeper's own: see settled
	flush                      bool               // BARRIER=1
	timeout                    time.Duration      // WATCHDOG_USEC
	access                     state.NotifyAccess // NOTIFYACCESS
}

// parseNotify reads one message: lines NAME=value. It skips unknown lines. Pure.
func parseNotify(b []byte) notice {
	var n notice
	for line := range strings.Lines(string(b[:min(len(b), maxNotify)])) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		switch name {
		case "READY":
			n.ready = value == "1"
		case "RELOADING":
			n.reloading = value == "1"
		case "STOPPING":
			n.stopping = value == "1"
		case "WATCHDOG":
			n.ping, n.hung = value == "1", value == "trigger"
		case "STATUS":
			n.hasText, n.text = true, cutText(strings.ToValidUTF8(value, "?"))
		case "EXTEND_TIMEOUT_USEC":
			if usec, err := strconv.ParseUint(value, 10, 64); err == nil {
				n.more = time.Duration(min(usec, uint64(maxMore/time.Microsecond))) * time.Microsecond
			}
		case "MAINPID":
			n.main, _ = strconv.Atoi(value)
		case "WATCHDOG_USEC":
			n.timeout = parseWatchdog(value)
		case "BARRIER":
			n.flush = value == "1"
		case "NOTIFYACCESS":
			if access := state.NotifyAccess(value); slices.Contains([]state.NotifyAccess{state.NotifyNone, state.NotifyMain, state.NotifyAll}, access) {
				n.access = access
			}
		case barrierName:
			n.barrier = value
		}
	}
	return n
}

// parseWatchdog returns 0 for what is no number.
func parseWatchdog(text string) time.Duration {
	usec, err := strconv.ParseUint(text, 10, 64)
	switch {
	case err != nil:
		return 0
	case usec == 0 || usec > uint64(maxWatchdog/time.Microsecond):
		return watchdogOff
	}
	return max(time.Duration(usec)*time.Microsecond, minWatchdog)
}

func cutText(s string) string {
	if len(s) <= maxNotifyText {
		return s
	}
	end := maxNotifyText
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}

// listenNotify makes the datagram socket at path, for user alone to write to. A stale one is removed.
func listenNotify(path string, user *User) (*net.UnixConn, error) {
	var conn *net.UnixConn
	bind := func(p string) (err error) {
		conn, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Name: p, Net: "unixgram"})
		return err
	}
	err := underDir(filepath.Dir(path), filepath.Base(path), bind)
	if errors.Is(err, syscall.EADDRINUSE) {
		if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
			return nil, fmt.Errorf("remove old notify socket: %w", err)
		}
		err = underDir(filepath.Dir(path), filepath.Base(path), bind)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on notify socket: %w", err)
	}
	err = errors.Join(enableSenderCredentials(conn), os.Chmod(path, 0o600))
	if err == nil && user != nil {
		err = os.Lchown(path, int(user.UID), int(user.GID))
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("hand over notify socket: %w", err)
	}
	return conn, nil
}

// readNotify hands over every message until conn is closed.
func readNotify(conn *net.UnixConn, take func(n notice, pid int)) {
	pid := 0
	read := func(fd int, buf []byte) (n int, err error) {
		n, pid, err = receiveNotifyMessage(fd, buf)
		return n, err
	}
	for {
		err := readBy(conn, read, func(b []byte) { take(parseNotify(b), pid) })
		if err != nil && !errors.Is(err, io.EOF) { // EOF is an empty message
			return
		}
	}
}

// notices are what a start has said so far. They are guarded by its mu.
type notices struct {
	any, ready, reloading, stopping, hung bool
	text                                  string
	until                                 time.Duration // the age until which it has extended its timeout
	main                                  int
	dog                                   *time.Timer // nil: it has never sent WATCHDOG=1
	barrier                               string      // the last one that was seen
	seen                                  chan struct{}
	delegate                              Delegate
	terms                                 notifySettings
	startUntil                            time.Duration // until, as it was at READY=1: time that was asked for the start does not delay the watchdog afterwards
}

// noticed handles a message that process pid has sent to the socket of in.
func (k *keeper) noticed(in *instance, n notice, pid int) {
	if n.barrier != "" || n.flush {
		in.reached(n.barrier)
		return
	}
	pid, speaks := in.classifyNotifySender(pid)
	if speaks == senderIgnored {
		return
	}
	in.mu.Lock()
	before := in.notices
	now := &in.notices
	if speaks == senderService {
		now.applyServiceNotice(n)
		k.feedWatchdog(in, n, 0)
	} else {
		now.applyDelegateNotice(n, pid)
		k.feedWatchdog(in, n, pid)
	}
	if n.hasText {
		now.text = n.text
	}
	if n.ready && !now.stopping && in.state == Running {
		now.startUntil = now.until
	}
	if n.more > 0 {
		now.until = time.Since(in.started) + n.more
	}
	if n.main > 0 && (speaks == senderService || now.terms.Named == 0) {
		now.main = n.main
	}
	before.terms = now.terms // they are in no status
	matters := now.stopping != before.stopping || now.until != before.until
	news := *now != before
	in.mu.Unlock()
	if matters {
		wait.Wake(in.said)
	}
	if news {
		k.changed(in.spec.ID)
	}
}

// reached ends the wait of settled, if that has sent the barrier.
func (in *instance) reached(barrier string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if barrier != "" && barrier == in.notices.barrier {
		close(in.notices.seen)
		in.notices.barrier = ""
	}
}

// asked returns whether a start has sent STOPPING=1, and the deadline that it asked for with EXTEND_TIMEOUT_USEC.
func (in *instance) asked() (stopping bool, until time.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.notices.until > 0 && !in.bounded {
		until = in.started.Add(in.notices.until)
	}
	return in.notices.stopping, until
}

// successor makes the process named by MAINPID the main one, and returns a channel for its wait status; nil if there is none.
func (k *keeper) successor(in *instance) <-chan syscall.WaitStatus {
	if in.notify == nil || in.family.empty() {
		return nil
	}
	k.settled(in)
	in.mu.Lock()
	pid := in.notices.main
	in.mu.Unlock()
	if pid == 0 || pid == in.main() || !in.family.has(pid) {
		return nil
	}
	var exit <-chan syscall.WaitStatus
	for wait := time.Millisecond; exit == nil && wait < 200*time.Millisecond; wait *= 2 { // processes between the two may be about to end
		if exit = k.children.foster(pid); exit == nil {
			time.Sleep(wait)
		}
	}
	if exit != nil {
		in.mu.Lock()
		in.heir = pid
		in.mu.Unlock()
		k.changed(in.spec.ID)
	}
	return exit
}

// settled waits until all messages that in has sent so far were read. It sends a barrier message and waits for that.
func (k *keeper) settled(in *instance) {
	barrier, seen := fmt.Sprintf("%x", randomBytes()), make(chan struct{})
	in.mu.Lock()
	in.notices.barrier, in.notices.seen = barrier, seen
	in.mu.Unlock()
	err := underDir(filepath.Dir(in.spec.Notify), filepath.Base(in.spec.Notify), func(p string) error {
		c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: p, Net: "unixgram"})
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Write([]byte(barrierName + "=" + barrier))
		return err
	})
	if err == nil {
		wait.For(context.Background(), time.Second, seen)
	}
}

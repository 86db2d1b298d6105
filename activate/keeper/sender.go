package keeper

import (
	"cmp"
	"net"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Delegate is a process, other than the main one, that has sent sd_notify messages about its own startup. See state.NotifyAuto.
type Delegate struct {
	PID   int  `json:"pid,omitempty"`
	Ready bool `json:"ready,omitempty"`
}

// IsStarting reports whether the process lives, and has yet to send READY=1.
func (d Delegate) IsStarting() bool { return d.PID != 0 && !d.Ready && isProcessAlive(d.PID) }

func isProcessAlive(pid int) bool {
	p, ok := readProc(strconv.Itoa(pid))
	return ok && !p.dead
}

// enableSenderCredentials has the kernel name the sender of each message from now on.
func enableSenderCredentials(conn *net.UnixConn) error {
	return unixnet.WithFD(conn, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PASSCRED, 1) })
}

// receiveNotifyMessage reads a message and its sender's pid. The credentials fill the control buffer, so the kernel closes all
// descriptors that came along. That is also the answer to BARRIER=1.
func receiveNotifyMessage(fd int, buf []byte) (n, pid int, err error) {
	control := make([]byte, unix.CmsgSpace(unix.SizeofUcred))
	n, size, _, _, err := unix.Recvmsg(fd, buf, control, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return 0, 0, err
	}
	if all, _ := unix.ParseSocketControlMessage(control[:size]); len(all) > 0 {
		if sender, err := unix.ParseUnixCredentials(&all[0]); err == nil {
			pid = int(sender.Pid)
		}
	}
	return n, pid, nil
}

// notifySenderRole says on whose behalf a process may send sd_notify messages.
type notifySenderRole int

const (
	senderIgnored notifySenderRole = iota
	senderDelegate
	senderService
)

// effectiveNotifySender returns the process that a message is from. systemd-notify sends for its parent, but can pass the parent's pid only as root.
func effectiveNotifySender(pid int) int {
	if name, _ := os.ReadFile(procPath(pid, "comm")); string(name) == "systemd-notify\n" {
		if p, ok := readProc(strconv.Itoa(pid)); ok {
			return p.parent
		}
	}
	return pid
}

// classifyNotifySender returns the process that a message from pid is attributed to, and that process's role.
func (in *instance) classifyNotifySender(pid int) (int, notifySenderRole) {
	in.mu.Lock()
	main, terms, delegate := cmp.Or(in.heir, in.pid), in.notices.terms, in.notices.delegate.PID
	in.mu.Unlock()
	access := cmp.Or(terms.Access, in.spec.NotifyAccess)
	if access != "" && pid != main {
		pid = effectiveNotifySender(pid)
	}
	switch {
	case access == "":
		return pid, senderService
	case access == state.NotifyNone || pid == 0:
		return pid, senderIgnored
	case pid == main || pid == terms.Named:
		return pid, senderService
	case access == state.NotifyMain:
		return pid, senderIgnored
	case pid != delegate && !in.family.has(pid) && isProcessAlive(pid): // a sender that has exited is accepted, because the socket's mode shows that it had the service's user
		return pid, senderIgnored
	case access == state.NotifyAll:
		return pid, senderService
	}
	return pid, senderDelegate
}

// notifySettings are the settings that a service has changed with sd_notify messages. They survive an upgrade of the keeper.
type notifySettings struct {
	Access state.NotifyAccess `json:"access,omitempty"` // who may send sd_notify messages, as set by the message NOTIFYACCESS
	Named  int                `json:"named,omitempty"`  // the main process's pid, as set by the message MAINPID, if the service itself has sent that message
	Dog    watchdogSettings   `json:"dog,omitzero"`
}

// applyServiceNotice applies the parts of an sd_notify message that only the service itself may send.
func (s *notices) applyServiceNotice(n notice) {
	s.any, s.ready, s.stopping = true, s.ready || n.ready, s.stopping || n.stopping
	s.reloading = n.reloading || s.reloading && !n.ready
	s.terms.Access, s.terms.Named = cmp.Or(n.access, s.terms.Access), cmp.Or(n.main, s.terms.Named)
}

// applyDelegateNotice records the status that a process other than the main one reports about itself. STOPPING=1 withdraws it.
func (s *notices) applyDelegateNotice(n notice, pid int) {
	switch {
	case n.stopping:
		if s.delegate.PID == pid {
			s.delegate = Delegate{}
		}
	case n.ready:
		s.delegate = Delegate{PID: pid, Ready: true}
	case (n.hasText || n.ping || n.more > 0) && !s.delegate.Ready:
		s.delegate = Delegate{PID: pid}
	}
}

package relay

import (
	"encoding/binary"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	rootCgroup   = 1  // id of the control group of the kernel's threads
	diagCgroupID = 21 // INET_DIAG_CGROUP_ID
)

type socketOwner struct {
	state      uint8
	uid, inode uint32
	cgroup     uint32 // the control group in which the socket was created; 0 if not reported
}

// These are the structures of sock_diag(7).
type (
	sockDiagID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                uint64
	}
	sockDiagRequest struct {
		Header                 unix.NlMsghdr
		Family, Protocol, _, _ uint8
		States                 uint32
		ID                     sockDiagID
	}
	sockDiagResponse struct {
		_, State, _, _      uint8
		_                   sockDiagID
		_, _, _, UID, Inode uint32
	}
)

// lookUpSocketOwner finds the socket that would receive a packet from remote to local. If there is none, the error is ENOENT.
func lookUpSocketOwner(local, remote netip.AddrPort) (socketOwner, error) {
	r := sockDiagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), ID: sockDiagID{Cookie: ^uint64(0)}}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	r.ID.Interface = 1 // the index of the loopback interface; without it, a listener bound to that interface would be missed
	binary.BigEndian.PutUint16(r.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(r.ID.RemotePort[:], remote.Port())
	copy(r.ID.Local[:], local.Addr().Unmap().AsSlice())
	copy(r.ID.Remote[:], remote.Addr().Unmap().AsSlice())
	message, err := querySockDiag(r)
	if err != nil {
		return socketOwner{}, err
	}
	var a sockDiagResponse
	n, err := binary.Decode(message, binary.NativeEndian, &a)
	return socketOwner{state: a.State, uid: a.UID, inode: a.Inode, cgroup: parseCgroupID(message[n:])}, err
}

func querySockDiag(r sockDiagRequest) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	buf := make([]byte, 1024)
	n, _ := binary.Encode(buf, binary.NativeEndian, r) // encoding cannot fail, because the buffer is large enough
	if _, err := unix.Write(fd, buf[:n]); err != nil {
		return nil, err
	}
	if n, err = unix.Read(fd, buf); err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(buf[:n])
	switch {
	case err != nil || len(messages) == 0:
		return nil, unix.EBADMSG
	case messages[0].Header.Type == unix.NLMSG_ERROR:
		return nil, unix.Errno(-binary.NativeEndian.Uint32(messages[0].Data))
	}
	return messages[0].Data, nil
}

func parseCgroupID(attributes []byte) uint32 {
	for len(attributes) >= unix.SizeofRtAttr+8 {
		if binary.NativeEndian.Uint16(attributes[2:]) == diagCgroupID {
			return uint32(binary.NativeEndian.Uint64(attributes[unix.SizeofRtAttr:])) // the upper 32 bits may hold a generation number
		}
		size := max(unix.SizeofRtAttr, (int(binary.NativeEndian.Uint16(attributes))+3)&^3)
		attributes = attributes[min(size, len(attributes)):]
	}
	return 0
}

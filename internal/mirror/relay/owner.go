package relay

import (
	"encoding/binary"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	rootCgroup   = 1  // where the kernel's threads are
	diagCgroupID = 21 // INET_DIAG_CGROUP_ID
)

// owner is what the kernel tells about a TCP socket.
type owner struct {
	state      uint8
	uid, inode uint32
	cgroup     uint32 // in which it was made; 0 = not told
}

// These are the structures of sock_diag(7).
type (
	diagID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                uint64
	}
	diagRequest struct {
		Header                 unix.NlMsghdr
		Family, Protocol, _, _ uint8
		States                 uint32
		ID                     diagID
	}
	diagAnswer struct {
		_, State, _, _      uint8
		_                   diagID
		_, _, _, UID, Inode uint32
	}
)

// ownerOf looks up the socket that would get a packet from remote to local. Without one, the error is ENOENT.
func ownerOf(local, remote netip.AddrPort) (owner, error) {
	r := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), ID: diagID{Cookie: ^uint64(0)}}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	r.ID.Interface = 1 // loopback; else a listener that is bound to it would be overlooked
	binary.BigEndian.PutUint16(r.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(r.ID.RemotePort[:], remote.Port())
	copy(r.ID.Local[:], local.Addr().Unmap().AsSlice())
	copy(r.ID.Remote[:], remote.Addr().Unmap().AsSlice())
	message, err := askDiag(r)
	if err != nil {
		return owner{}, err
	}
	var a diagAnswer
	n, err := binary.Decode(message, binary.NativeEndian, &a)
	return owner{state: a.State, uid: a.UID, inode: a.Inode, cgroup: cgroupIn(message[n:])}, err
}

func askDiag(r diagRequest) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	buf := make([]byte, 1024)
	n, _ := binary.Encode(buf, binary.NativeEndian, r) // it fits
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

func cgroupIn(attributes []byte) uint32 {
	for len(attributes) >= unix.SizeofRtAttr+8 {
		if binary.NativeEndian.Uint16(attributes[2:]) == diagCgroupID {
			return uint32(binary.NativeEndian.Uint64(attributes[unix.SizeofRtAttr:])) // the upper half may be a generation
		}
		size := max(unix.SizeofRtAttr, (int(binary.NativeEndian.Uint16(attributes))+3)&^3)
		attributes = attributes[min(size, len(attributes)):]
	}
	return 0
}

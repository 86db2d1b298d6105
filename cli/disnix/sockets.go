package disnix

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

type systemdSocket struct {
	port int
	udp  bool
}

type socketUnit struct {
	sockets []systemdSocket // the sockets, in the order in which systemd passes them to the program
	name    string          // the sockets' name in LISTEN_FDNAMES
	others  []string        // settings that have no equivalent in the model
}

// readUnitProcessSpec reads a package with one systemd service unit, and optionally a socket unit of the same name, which then activates it.
func (c *converter) readUnitProcessSpec(s *service) (processSpec, error) {
	files := slices.DeleteFunc(c.listStoreDir(s.pkg+"/etc/systemd/system"), func(p string) bool { return path.Ext(p) == ".wants" })
	var socketFile string
	if len(files) == 2 && files[1] == strings.TrimSuffix(files[0], ".service")+".socket" {
		socketFile, files = files[1], files[:1]
	}
	p, err := c.parseSingleFile(files, ".service", parseSystemdServiceUnit)
	if err != nil || socketFile == "" {
		return p, err
	}
	return c.addSocketsFromUnit(p, socketFile)
}

// addSocketsFromUnit returns p with the sockets from a systemd socket unit file.
func (c *converter) addSocketsFromUnit(p processSpec, file string) (processSpec, error) {
	text, err := c.readStoreFile(file)
	if err != nil {
		return p, err
	}
	if p.activation, err = parseSocketUnit(text); err != nil {
		return p, err
	}
	if p.socketIsStdin && len(p.activation.sockets) > 1 {
		return p, errors.New("the service's unit has StandardInput=socket, but several sockets")
	}
	p.others = append(p.others, p.activation.others...)
	return p, nil
}

func parseSocketUnit(text string) (u socketUnit, _ error) {
	for key, value := range systemdUnitSettings(text) {
		switch {
		case strings.HasPrefix(key, "Listen") && value == "":
			u.sockets = nil
		case key == "ListenStream", key == "ListenDatagram":
			if err := u.addListener(key, value); err != nil {
				return u, err
			}
		case key == "FileDescriptorName":
			u.name = value
		case strings.HasPrefix(key, "Listen"), key == "Service", key == "BindToDevice", key == "Accept" && isSystemdTrue(value):
			return u, fmt.Errorf("the service's socket unit has %s=%s", key, value)
		case key != "Accept" && key != "Description" && key != "WantedBy":
			u.others = append(u.others, key)
		}
	}
	if len(u.sockets) == 0 {
		return u, errors.New("the service's socket unit has no ListenStream or ListenDatagram")
	}
	return u, nil
}

// addListener adds the socket of a ListenStream or ListenDatagram setting. The same port for IPv4 and IPv6 becomes one socket.
func (u *socketUnit) addListener(key, address string) error {
	port, ok := parseWildcardListenPort(address)
	if !ok { // refuse a specific address: clients have it built in, and a port block would expose the port on all addresses
		return fmt.Errorf("%s=%s in the service's socket unit is not a port at all addresses", key, address)
	}
	udp := key == "ListenDatagram"
	if slices.Contains(u.sockets, systemdSocket{port, !udp}) {
		return fmt.Errorf("the service's socket unit has port %d for both TCP and UDP, but a process inherits only one socket for each number", port)
	}
	if !slices.Contains(u.sockets, systemdSocket{port, udp}) {
		u.sockets = append(u.sockets, systemdSocket{port, udp})
	}
	return nil
}

func isSystemdTrue(value string) bool {
	return slices.Contains([]string{"1", "yes", "y", "true", "t", "on"}, strings.ToLower(value))
}

func parseWildcardListenPort(address string) (port int, ok bool) {
	port, err := strconv.Atoi(strings.TrimPrefix(strings.TrimPrefix(address, "0.0.0.0:"), "[::]:"))
	return port, err == nil && port >= 1 && port <= math.MaxUint16
}

func (c *converter) formatOnDemandBlocks(s *service, p processSpec) (text string) {
	taken := uniqueNames{}
	for _, socket := range p.activation.sockets {
		body := fmt.Sprintf("assign = %d\n", socket.port)
		if p.socketIsStdin {
			body += "accept = \"wait\"\n"
		} else {
			body += "listen = \"fds\"\n"
		}
		if socket.udp {
			body += "protocol = \"udp\"\n"
		}
		name := taken.allocateName(cmp.Or(p.activation.name, "main"))
		if p.activation.name != "" && name != p.activation.name {
			c.addNote(Changed, s.name, "the name of port %d in LISTEN_FDNAMES is now %s instead of %s", socket.port, name, p.activation.name)
		}
		text += hclBlock("port", name, body)
	}
	c.addNote(Changed, s.name, "the service's socket unit became on_demand. Unlike systemd, Isonomia also stops the program while it is unused; on_demand.idle sets after how long")
	return text + "on_demand {}\n"
}

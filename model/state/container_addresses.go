package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Since Version 25, Apply reserves IP addresses for each container that enters State. They depend on nothing but State, so no plan becomes stale
// over them, and they are free again when the last instance that has them is dropped.

// ContainerRange contains the cluster-wide address of every container.
var ContainerRange = netip.MustParsePrefix(containerRange)

// addressRanges returns the parsed constants, because Apply may read no variable.
func addressRanges() (containers, gateways netip.Prefix) {
	return netip.MustParsePrefix(containerRange), netip.MustParsePrefix(gatewayRange)
}

// ContainerAddresses are the IP addresses of a container. The instance that replaces it in an update or a move gets the same. The zero value is that
// of a container without a network of its own, or from before Version 25.
type ContainerAddresses struct {
	Cluster netip.Addr      `json:"cluster,omitzero"`  // unique in the cluster
	Subnets []SubnetAddress `json:"subnets,omitempty"` // one for each of its networks that has a subnet, sorted by Network
	// Hostname is the default host name of one of several replicas on a node. Other containers have their service's name. It is derived, not stored.
	Hostname string `json:"hostname,omitempty"`
}

// SubnetAddress is a container's address in a network with a subnet. Other networks may use the same addresses.
type SubnetAddress struct {
	Network string       `json:"network"`          // as in InstanceSpec.ClusterNetworks
	Prefix  netip.Prefix `json:"prefix"`           // the address, with the length of the subnet
	Gateway netip.Addr   `json:"gateway,omitzero"` // invalid if the subnet is not known
}

// In returns the container's address in a network with a subnet, or the zero value.
func (a ContainerAddresses) In(network string) netip.Addr {
	for _, own := range a.Subnets {
		if own.Network == network {
			return own.Prefix.Addr()
		}
	}
	return netip.Addr{}
}

// StoredAddresses is ContainerAddresses as text: a line with the cluster-wide address, and a line "NETWORK PREFIX GATEWAY" for each subnet.
type StoredAddresses string

func (a ContainerAddresses) stored() StoredAddresses {
	if !a.Cluster.IsValid() {
		return ""
	}
	text := a.Cluster.String()
	for _, own := range a.Subnets {
		text += fmt.Sprintf("\n%s %s %s", own.Network, own.Prefix, cmp.Or(string(own.Gateway.AppendTo(nil)), "-"))
	}
	return StoredAddresses(text)
}

// Parse decodes the addresses.
func (text StoredAddresses) Parse() (a ContainerAddresses) {
	if text == "" {
		return a
	}
	first, rest, _ := strings.Cut(string(text), "\n")
	a.Cluster, _ = netip.ParseAddr(first) // Apply has written the text, so it is valid
	for words := range slices.Chunk(strings.Fields(rest), 3) {
		if len(words) == 3 {
			prefix, _ := netip.ParsePrefix(words[1])
			gateway, _ := netip.ParseAddr(words[2])
			a.Subnets = append(a.Subnets, SubnetAddress{words[0], prefix, gateway})
		}
	}
	return a
}

// ContainerAddresses returns the addresses of an instance or a one-off container.
func (s *State) ContainerAddresses(r InstanceSpec) ContainerAddresses {
	known := s.Instances.Ref(r.Key)
	if known == nil {
		return s.OneOffs.At(r.Key).Addresses.Parse()
	}
	a := known.Addresses.Parse()
	if a.Cluster.IsValid() && r.PerNode && !r.Managed { // a program that is alone on its node may find its data there by its host name
		b := a.Cluster.As4()
		a.Hostname = fmt.Sprintf("%.58s-%02x%02x", r.Service, b[2], b[3])
	}
	return a
}

// Subnet is what a model says about a container's address in one network. All but Network are optional.
type Subnet struct {
	Network string // one of InstanceSpec.Networks or SharedNetworks
	Range   netip.Prefix
	Pool    netip.Prefix // the part of Range from which containers without a fixed address get one
	Gateway netip.Addr
	Fixed   netip.Addr
}

// String returns the subnet as a line of Container.Subnets.
func (n Subnet) String() string {
	texts := [4][]byte{n.Range.AppendTo(nil), n.Pool.AppendTo(nil), n.Gateway.AppendTo(nil), n.Fixed.AppendTo(nil)}
	return fmt.Sprintf("%s,%s,%s,%s,%s", n.Network, texts[0], texts[1], texts[2], texts[3])
}

// DeclaredSubnets returns the container's subnets, each with the cluster-wide name of its network.
func (r InstanceSpec) DeclaredSubnets() (all []Subnet) {
	for line := range strings.FieldsSeq(r.Spec.Launch.Container.Subnets) {
		words := append(strings.Split(line, ","), "", "", "", "")
		n := Subnet{Network: words[0]}
		if !slices.Contains(r.SharedNetworks(), n.Network) {
			n.Network = r.System + "_" + n.Network
		}
		n.Range, _ = netip.ParsePrefix(words[1]) // a value that is not given stays invalid
		n.Pool, _ = netip.ParsePrefix(words[2])
		n.Gateway, _ = netip.ParseAddr(words[3])
		n.Fixed, _ = netip.ParseAddr(words[4])
		all = append(all, n)
	}
	return all
}

// HasOwnAddress reports whether the instance is a container with a network interface of its own.
func (r InstanceSpec) HasOwnAddress() bool {
	return r.Spec.Launch.Container.HasGateway() && r.Spec.Launch.Container.NetworkOf == ""
}

// addressIn is an address in a network with a subnet, or a cluster-wide address if network is empty.
type addressIn struct {
	network string
	address netip.Addr
}

// AddressBook gives out the addresses of containers.
type AddressBook struct {
	subnets map[string]Subnet // by network
	taken   map[addressIn]bool
	fixed   map[addressIn]bool
}

// NewAddressBook returns a book in which no address is taken, with the subnets and fixed addresses of the given containers.
func NewAddressBook(containers ...InstanceSpec) AddressBook {
	b := AddressBook{map[string]Subnet{}, map[addressIn]bool{}, map[addressIn]bool{}}
	for _, r := range containers {
		b.learnSubnets(r)
	}
	return b
}

func addressBookOf(s *State) AddressBook {
	b := NewAddressBook()
	for _, r := range s.Instances.Refs("") {
		if b.markTaken(r.Addresses.Parse()); !r.Obsolete && r.Spec.Launch.Container.Subnets != "" {
			b.learnSubnets(r.InstanceSpec)
		}
	}
	for _, o := range s.OneOffs.Refs("") {
		b.markTaken(o.Addresses.Parse())
	}
	return b
}

func (b AddressBook) learnSubnets(r InstanceSpec) {
	for _, n := range r.DeclaredSubnets() {
		if n.Range.IsValid() {
			b.subnets[n.Network] = n
		}
		b.fixed[addressIn{n.Network, n.Fixed}], b.fixed[addressIn{"", n.Fixed}] = true, true
	}
}

func (b AddressBook) markTaken(a ContainerAddresses) {
	b.taken[addressIn{"", a.Cluster}] = true
	for _, own := range a.Subnets {
		b.taken[addressIn{own.Network, own.Prefix.Addr()}] = true
	}
}

// WithDefaults fills in the pool and the gateway, as Docker does.
func (n Subnet) WithDefaults() Subnet {
	n.Pool, n.Gateway = cmp.Or(n.Pool, n.Range), cmp.Or(n.Gateway, n.Range.Addr().Next())
	return n
}

// IsForContainers reports whether an address is in the subnet, and is neither its first, its last, nor its gateway's.
func (n Subnet) IsForContainers(a netip.Addr) bool {
	return n.Range.Contains(a.Prev()) && n.Range.Contains(a.Next()) && a != n.Gateway
}

// Reserve returns addresses for a container, and marks them as taken. It keeps those of inherited that still fit.
func (b AddressBook) Reserve(r InstanceSpec, inherited ContainerAddresses) ContainerAddresses {
	a := ContainerAddresses{Cluster: inherited.Cluster}
	if !a.Cluster.IsValid() {
		containers, gateways := addressRanges()
		a.Cluster = b.findFree(r, "", containers, func(x netip.Addr) bool { return !gateways.Contains(x) && x.As4()[3]%255 != 0 })
	}
	declared, networks := r.DeclaredSubnets(), r.ClusterNetworks()
	slices.Sort(networks)
	for _, network := range slices.Compact(networks) {
		var own Subnet
		if i := slices.IndexFunc(declared, func(d Subnet) bool { return d.Network == network }); i >= 0 {
			own = declared[i]
		}
		n := b.subnets[network]
		if own.Range.IsValid() {
			n = own
		}
		address := own.Fixed
		if n = n.WithDefaults(); !address.IsValid() && n.Pool.Addr().Is4() {
			address = b.findInSubnet(r, n, inherited.In(network))
		}
		if n.Range.Contains(address) {
			a.Subnets = append(a.Subnets, SubnetAddress{network, netip.PrefixFrom(address, n.Range.Bits()), n.Gateway})
		} else if address.IsValid() { // a guessed subnet could hide real machines, as if the network was a macvlan under Docker
			a.Subnets = append(a.Subnets, SubnetAddress{Network: network, Prefix: netip.PrefixFrom(address, address.BitLen())})
		}
	}
	b.markTaken(a)
	return a
}

func (b AddressBook) findInSubnet(r InstanceSpec, n Subnet, inherited netip.Addr) netip.Addr {
	if n.Pool.Contains(inherited) && n.IsForContainers(inherited) && !b.fixed[addressIn{n.Network, inherited}] {
		return inherited
	}
	containers, gateways := addressRanges()
	isInside := containers.Contains(n.Pool.Addr()) // other pools may overlap ContainerRange, and then leave that part to it
	return b.findFree(r, n.Network, n.Pool, func(x netip.Addr) bool {
		return n.IsForContainers(x) && !gateways.Contains(x) && (isInside && !b.taken[addressIn{"", x}] || !containers.Contains(x))
	})
}

// findFree returns a free address of a pool, or the zero value. It begins at a hash of the service's name, so a service that is deployed again usually
// gets its former address, and seldom one that a user will want as a fixed address.
func (b AddressBook) findFree(r InstanceSpec, network string, pool netip.Prefix, isUsable func(netip.Addr) bool) netip.Addr {
	sum, size := sha256.Sum256([]byte(FullName(r.System, r.Service))), uint64(1)<<(32-pool.Bits())
	first := binary.BigEndian.Uint32(pool.Masked().Addr().AsSlice())
	for i := range size {
		var bytes [4]byte
		binary.BigEndian.PutUint32(bytes[:], first+uint32((binary.BigEndian.Uint64(sum[:])+i)%size))
		if at := (addressIn{network, netip.AddrFrom4(bytes)}); !b.taken[at] && !b.fixed[at] && isUsable(at.address) {
			return at.address
		}
	}
	return netip.Addr{}
}

// reserveAddresses gives addresses to the containers that a generation has brought into State.
func reserveAddresses(s *State, g Generation) {
	var book AddressBook
	for _, key := range g.Added {
		r, ok := s.Instances.Get(key)
		if !ok || s.Version < seventhRelease || !r.HasOwnAddress() || r.Addresses != "" || r.Claim != 0 { // an older container that may be running keeps what it has
			continue
		}
		if book.taken == nil {
			book = addressBookOf(s)
		}
		r.Addresses = book.Reserve(r.InstanceSpec, addressesOfPredecessor(s, r.InstanceSpec)).stored()
		putInstance(s, r)
	}
}

// addressesOfPredecessor returns the addresses of the instance that r replaces: that in its slot or, if r is the only one of its service, any other.
func addressesOfPredecessor(s *State, r InstanceSpec) ContainerAddresses {
	var inSlot, other StoredAddresses
	var kept []netip.Addr
	for o := range s.refsUnder(r.System + "/" + r.Service + "/") {
		switch {
		case o.Key == r.Key:
		case !o.Obsolete:
			kept = append(kept, o.Addresses.Parse().Cluster)
		case o.Slot() == r.Slot():
			inSlot = cmp.Or(inSlot, o.Addresses)
		default:
			other = cmp.Or(other, o.Addresses)
		}
	}
	if len(kept) == 0 {
		inSlot = cmp.Or(inSlot, other)
	}
	if a := inSlot.Parse(); !slices.Contains(kept, a.Cluster) {
		return a
	}
	return ContainerAddresses{}
}

// oneOffAddresses returns addresses for a one-off container. It runs beside its service, and so cannot have that service's fixed addresses.
func oneOffAddresses(s *State, r InstanceSpec) StoredAddresses {
	if !r.HasOwnAddress() {
		return ""
	}
	book := addressBookOf(s)
	book.learnSubnets(r)
	r.Spec.Launch.Container.Subnets = ""
	return book.Reserve(r, ContainerAddresses{}).stored()
}

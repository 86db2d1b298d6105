package api

// Reach says who can connect to a port, and how services find it.
type Reach struct {
	Expose string `json:"expose"` // cluster|public
	// Systems are those whose services may connect to a closed port, its own first. The ingress may, too.
	Systems []string `json:"systems,omitempty"`
	// Hosts are those under which an ingress publishes the port.
	Hosts []string `json:"hosts,omitempty"`
	// OpenOn names the nodes that cannot close the port, although the model asks for that.
	OpenOn []string `json:"open_on,omitempty"`
	// Name and Aliases are valid in the service's system.
	Name    string   `json:"name"`
	Aliases []string `json:"aliases,omitempty"`
	// FullName is valid in every system.
	FullName string `json:"full_name"`
	// VirtualAddress is where the names lead. Only services can use it.
	VirtualAddress string `json:"virtual_address"`
	// VirtualPort is the port's number at that address.
	VirtualPort int `json:"virtual_port"`
	// ReadPort, at the same address, leads to the replicas of a PostgreSQL server.
	ReadPort int `json:"read_port,omitempty"`
}

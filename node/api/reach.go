package api

// Reach says who can connect to a port, and how services find it.
type Reach struct {
	Expose string `json:"expose"` // cluster|public
	// Systems lists the systems whose services may connect to a closed port, starting with the port's own. The ingress may always connect.
	Systems []string `json:"systems,omitempty"`
	// Hosts lists the host names under which an ingress publishes the port.
	Hosts []string `json:"hosts,omitempty"`
	// OpenOn names the nodes that cannot firewall the port, although the model asks for a closed port.
	OpenOn []string `json:"open_on,omitempty"`
	// Name and Aliases are the DNS names of the service within its own system.
	Name    string   `json:"name"`
	Aliases []string `json:"aliases,omitempty"`
	// FullName is the DNS name of the service that resolves in every system.
	FullName string `json:"full_name"`
	// VirtualAddress is the IP address that the service's names resolve to. Only services can connect to it.
	VirtualAddress string `json:"virtual_address"`
	// VirtualPort is the port's number at VirtualAddress.
	VirtualPort int `json:"virtual_port"`
	// ReadPort is the port at VirtualAddress that connects to the read-only replicas of a PostgreSQL server.
	ReadPort int `json:"read_port,omitempty"`
}

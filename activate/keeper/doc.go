// Package keeper implements the keeper and its client. The keeper is the small parent process of all service processes on a node.
//
// The keeper holds everything that must outlive the agent: the processes, their exit statuses, their output, and the addresses.
// It knows nothing of State and parses nothing from the network. DIR is the node's data directory.
//
// # Files in DIR
//
//	keeper.lock    locked with flock while a keeper lives: one keeper per DIR
//	keeper.id      16 random hex digits, generated once; part of the mark of every service process
//	keeper.cgroup  the cgroup directories of the last keeper, one per line
//	keeper.sock    the protocol below, mode 0600, same uid or root only (SO_PEERCRED)
//	keeper.log     the keeper's own log
//	notify/        the sockets for the services' sd_notify messages
//	sockets/       the services' Unix sockets
//	traffic.json   the traffic counts of the addresses
//
// # Protocol
//
// Both sides send frames of at most 1 MiB:
//
//	+----------------+------------------------+
//	| length, 4 B BE | JSON object, length B  |
//	+----------------+------------------------+
//
// The client speaks first, and every request has one reply, in order. The replies to list, addresses and measure may take several frames
// ("more": true on all but the last). After watch or callers, the keeper streams replies until the connection ends.
// Unknown fields are ignored and an unknown op gets the code "unknown_op", so either side may be newer.
//
//	{"op":"hello","min":1,"max":1}        -> {"version":1,"pid":P,"boot":B}   must be the first
//	{"op":"start","spec":{...}}           -> {"status":{...}}   the existing start if the id is known
//	{"op":"arm","spec":{...}}             -> {"status":{...}}   starts it when a client connects to its address
//	{"op":"stop","id":I,"grace_ns":N}     -> {}                 the stop signal to the main process, after N KILL to all
//	{"op":"pause","id":I,"grace_ns":N}    -> {}                 freezes the start for at most N; 0 resumes it
//	{"op":"list","prefix":P}              -> {"list":[...]}     the starts whose ids begin with P
//	{"op":"watch","id":I}                 -> {"list":[...]} ... the current status, then every change (I empty: all starts)
//	{"op":"tail","id":I,"lines":N}        -> {"lines":[...]}    last output of this start
//	{"op":"held","id":PATH,"after":N}     -> {"held":{...}}     records of the log at PATH that are in memory, because the disk is full
//	{"op":"owner","pid":P}                -> {"id":I}           the start that P belongs to
//	{"op":"forget","id":I}                -> {}                 drops the exit status
//	{"op":"shutdown","grace_ns":N}        -> {}                 stops everything, then ends the keeper; "own_grace":true ignores N
//	{"op":"lease","lease":{...}}          -> {}                 leased starts are dead by until_ns of CLOCK_BOOTTIME
//	{"op":"cut_lease","lease":{...}}      -> {}                 the same, but only shortens the lease
//	{"op":"extend","extensions":{...}}    -> {"until_ns":N}     by how much the starts of each service outlast the lease
//	{"op":"replace","program":PATH}       -> the connection ends; the keeper executes the program, and the services keep running
//	{"op":"set_address","address":{...}}  -> {}                 creates the address, or changes its targets
//	{"op":"drop_address","address":{"host":H,"port":P}} -> {}
//	{"op":"addresses"}                    -> {"addresses":[...]}   with an address: only that one, if it exists
//	{"op":"connections","id":I}           -> {"connections":N}  incoming connections of this start
//	{"op":"usage","address":{"host":H,"port":P}} -> {"usage":{...}}   open connections, and the time since the last one
//	{"op":"redirects"}                    -> {"redirects":B}    whether it can redirect connections and close ports
//	{"op":"set_network","id":I,"part":{...}} -> {}              a piece of the table of redirects and closed ports; the last applies it
//	{"op":"set_proxy","proxy_sockets":{...}} -> {"proxy":{...}} holds exactly these sockets for the proxy
//	{"op":"proxy"}                        -> {"proxy":{...}}    their addresses, its process and its crashes
//	{"op":"memory","id":I}                -> {"memory":N}       anonymous memory of its processes, in bytes
//	{"op":"measure"}                      -> {"measured":[...],"traffic":[...]}   processor time and memory of all starts; traffic by port
//	{"op":"callers"}                      -> {"callers":[P...]} ... ports at which a client waits for an instance, then every change
//
// "count" in a reply is reserved: a client of 85000fe that sees it answers lists from its watch.
//
// The op "listen" is reserved for a socket passed by SCM_RIGHTS with the first byte of its frame; it gets "unknown_op".
// Errors are {"error":{"code":C,"message":M,"errno":E}}. The codes are the constants in wire.go and are never reused.
//
// # Log files
//
// A log is NAME.log and NAME.log.1 to NAME.log.7, the newest first. Each line is a mark, or a record, whose text is any bytes but a newline:
//
//	2006-01-02T15:04:05.000Z o text    a line of stdout ('e': of stderr)
//	2006-01-02T15:04:05.000Z o+ text   a piece of a longer line; the next record of this stream continues it
//	2006-01-02T15:04:05.000Z k text    a message of the keeper: started, ended, dropped N lines
//	@1887436800000000000               a mark: the position of the next record (logs.Position); fd2b74a5 and earlier wrote none
//
// NAME.log.8 has older records that a flood on the other stream would have pushed out (logs.Spare).
package keeper

package address

// TryKernel returns an error if the kernel cannot steer connections. The BPF program that it briefly attaches knows no socket, so it affects no
// connection.
func TryKernel() error {
	var k kernel
	defer k.close()
	return k.open()
}

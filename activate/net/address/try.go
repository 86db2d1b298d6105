package address

// TryKernel returns an error if the kernel cannot steer connections. Its test briefly attaches a BPF program that affects no connection.
func TryKernel() error {
	var k kernel
	defer k.close()
	return k.open()
}

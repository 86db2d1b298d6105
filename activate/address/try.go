package address

// TryKernel returns why the kernel would not steer connections. The program that it attaches for a moment knows no
// socket, so it changes no connection.
func TryKernel() error {
	var k kernel
	defer k.close()
	return k.open()
}

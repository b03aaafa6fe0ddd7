package imapserver

// loginFrameSize makes the runtime choose a stack of 16 KiB, which a login needs anyway.
const loginFrameSize = 10 << 10

// growStack grows the stack of a new connection in one step, while there are few frames to copy.
// Otherwise the runtime doubles it repeatedly deep inside the login, for a tenth of its CPU time.
//
//go:noinline
func growStack() {
	var frame [loginFrameSize]byte
	keepFrame(frame[:])
}

// keepFrame stops the compiler from removing the frame.
//
//go:noinline
func keepFrame([]byte) {}

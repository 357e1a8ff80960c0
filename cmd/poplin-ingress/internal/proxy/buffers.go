package proxy

import (
	"sync"
	"sync/atomic"
)

const (
	// bufferSize is the largest payload of a TLS record, and of an HTTP/2 frame by default.
	bufferSize = 16 << 10
	// pieceSize leaves room in a record for the header of a frame. A larger write takes two records and two system calls.
	pieceSize = bufferSize - 9

	// largeBufferSize makes a download faster. Only maxLargeBuffers are in use at once, since each slow client holds its buffer.
	largeBufferSize = 4 * pieceSize
	maxLargeBuffers = 64
)

// bufferPool has buffers of bufferSize.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if buffer, ok := p.pool.Get().(*[bufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, bufferSize)
}

func (p *bufferPool) Put(buffer []byte) { p.pool.Put((*[bufferSize]byte)(buffer)) }

// responseBuffers implements httputil.BufferPool. It returns large buffers while few are in use.
type responseBuffers struct {
	small bufferPool
	large sync.Pool
	lent  atomic.Int32 // large ones
}

func (p *responseBuffers) Get() []byte {
	if p.lent.Add(1) > maxLargeBuffers {
		p.lent.Add(-1)
		return p.small.Get()[:pieceSize]
	}

	if buffer, ok := p.large.Get().(*[largeBufferSize]byte); ok {
		return buffer[:]
	}
	return make([]byte, largeBufferSize)
}

func (p *responseBuffers) Put(buffer []byte) {
	if len(buffer) != largeBufferSize {
		p.small.Put(buffer[:bufferSize])
		return
	}

	p.large.Put((*[largeBufferSize]byte)(buffer))
	p.lent.Add(-1)
}

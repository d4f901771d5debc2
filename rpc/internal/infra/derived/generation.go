package derived

// A Generation identifies a period in which only the steps of their consumer changed the rows, so that a cache can rely on
// what the consumer stores. It rises when a snapshot is installed, when a consumer's rows start anew, and with each step
// of an erasure. The last of those steps comes after all readers of the erased data have closed.
type Generation uint64

// UnknownGeneration is that of a state that was opened while the generation changed.
const UnknownGeneration Generation = 0

func (x *Indexer) generation() Generation {
	return Generation(1 + x.store.Epoch() + x.store.ErasuresVersion() + x.builds.Load())
}

// confirm returns a generation if it is still the current one.
func (x *Indexer) confirm(earlier Generation) Generation {
	if x.generation() != earlier {
		return UnknownGeneration
	}
	return earlier
}

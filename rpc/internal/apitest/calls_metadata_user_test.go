package apitest

import "testing"

func TestAUserInACallsMetadataIsTheUserOfASessionWithoutOne(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		call := func(key string, marker int, metadata, ofSession obj) {
			reply := f.record(obj{"session_key": key, "metadata": metadata, "session_metadata": ofSession, "input": numbered(marker), "output": "one"})
			if len(reply.Warnings) > 0 {
				t.Errorf("call %d: got the warnings %v", marker, reply.Warnings)
			}
		}
		call("new", 1, obj{"user_id": erasedUser}, obj{})
		call("named later", 2, obj{"user": "", "user_agent": erasedUser}, obj{})
		f.wantExport(erasedUser, 1)
		call("named later", 3, obj{"userId": erasedUser}, obj{})
		call("his", 4, obj{"user": erasedUser}, obj{"user_id": otherUser})
		call("his", 5, obj{"user": erasedUser}, obj{})
		f.record(obj{
			"metadata": obj{"user_id": erasedUser}, "output": "one",
			"input": obj{"user": "a-hash", "messages": []any{obj{"role": "user", "content": numbered(6)}}},
		})
		f.wantExport("a-hash", 6)
		f.wantExport(erasedUser, 1, 2, 3, 6)
		f.wantErasure(4, 5)
	})
}

// Command grpcurl stands in for github.com/fullstorydev/grpcurl in the tests of the manual, so that they need no download.
// Like the original, it learns the schema by reflection and prints each reply as JSON. It accepts only what the examples use:
//
//	grpcurl -plaintext [-d JSON] ADDRESS SERVICE/METHOD
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

func main() {
	plaintext := flag.Bool("plaintext", false, "connect without TLS")
	body := flag.String("d", "{}", "the request as JSON")
	flag.Parse()
	if !*plaintext || flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage of this stand-in: grpcurl -plaintext [-d JSON] ADDRESS SERVICE/METHOD")
		os.Exit(2)
	}
	if err := call(flag.Arg(0), flag.Arg(1), *body); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", flag.Arg(1), err)
		os.Exit(1)
	}
}

func call(address, name, body string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	method, err := findMethod(ctx, conn, strings.Replace(name, "/", ".", 1))
	if err != nil {
		return err
	}
	request := dynamicpb.NewMessage(method.Input())
	if err := protojson.Unmarshal([]byte(body), request); err != nil {
		return err
	}
	// On the wire, a unary reply is a stream of one message.
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+name)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil {
		return err
	}
	return printReplies(stream, method.Output())
}

func findMethod(ctx context.Context, conn *grpc.ClientConn, symbol string) (protoreflect.MethodDescriptor, error) {
	stream, err := reflection.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return nil, err
	}
	request := &reflection.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: symbol}
	if err := stream.Send(&reflection.ServerReflectionRequest{MessageRequest: request}); err != nil {
		return nil, err
	}
	reply, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	var set descriptorpb.FileDescriptorSet
	for _, encoded := range reply.GetFileDescriptorResponse().GetFileDescriptorProto() {
		file := new(descriptorpb.FileDescriptorProto)
		if err := proto.Unmarshal(encoded, file); err != nil {
			return nil, err
		}
		set.File = append(set.File, file)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, err
	}
	found, err := files.FindDescriptorByName(protoreflect.FullName(symbol))
	if err != nil {
		return nil, err
	}
	method, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, errors.New("not a method")
	}
	return method, nil
}

func printReplies(stream grpc.ClientStream, message protoreflect.MessageDescriptor) error {
	out := json.NewEncoder(os.Stdout) // protojson varies its own spacing
	out.SetIndent("", "  ")
	for {
		reply := dynamicpb.NewMessage(message)
		err := stream.RecvMsg(reply)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		text, err := protojson.Marshal(reply)
		if err != nil {
			return err
		}
		if err := out.Encode(json.RawMessage(text)); err != nil {
			return err
		}
	}
}

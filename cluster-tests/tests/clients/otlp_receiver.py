"""An OTLP receiver built on OpenTelemetry's Python protocol package. Writes each span to stderr as a line of JSON.

usage: otlp_receiver.py grpc|http HOST:PORT
"""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer

import grpc
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc


def flatten(attributes):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in attributes}


def receive(request, authorization):
    for group in request.resource_spans:
        for span in (span for scope in group.scope_spans for span in scope.spans):
            ids = {"trace": span.trace_id.hex(), "id": span.span_id.hex(), "parent": span.parent_span_id.hex()}
            attributes = flatten(group.resource.attributes) | flatten(span.attributes)
            line = ids | attributes | {"name": span.name, "authorization": authorization}
            print(json.dumps(line), file=sys.stderr, flush=True)
    return trace_service_pb2.ExportTraceServiceResponse()


class Grpc(trace_service_pb2_grpc.TraceServiceServicer):
    def Export(self, request, context):
        return receive(request, dict(context.invocation_metadata()).get("authorization"))


class Http(BaseHTTPRequestHandler):
    def do_POST(self):
        assert (self.path, self.headers["content-type"]) == ("/v1/traces", "application/x-protobuf")
        body = self.rfile.read(int(self.headers["content-length"]))
        receive(trace_service_pb2.ExportTraceServiceRequest.FromString(body), self.headers["authorization"])
        self.send_response_only(200)
        self.end_headers()


protocol, address = sys.argv[1:]
if protocol == "grpc":
    server = grpc.server(ThreadPoolExecutor(1))
    trace_service_pb2_grpc.add_TraceServiceServicer_to_server(Grpc(), server)
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()
else:
    host, port = address.split(":")
    HTTPServer((host, int(port)), Http).serve_forever()

-- A custom marker store, for any HTTP server that supports ETags and conditional PUT.
local url = args.store or "https://store.example.com/etcd/marker.json"

local function ask(o)
	local answer, why, code = http.request { url = url, method = o.method, body = o.body, headers = o.headers }
	if not answer then return nil, why, code end
	if answer.status == 412 then return nil, ("another node changed the marker at %s"):format(url), "conflict" end
	if answer.status < 300 or answer.status == 404 then return answer end
	return nil, ("%s %s failed with HTTP status %d"):format(o.method, url, answer.status), "http"
end

local function read()
	local answer, why, code = ask { method = "GET" }
	if not answer then return nil, why, code end
	if answer.status == 404 then return false end
	return json.decode(answer.body), answer.headers.etag
end

local function write(marker, tag)
	local only = tag and { ["If-Match"] = tag } or { ["If-None-Match"] = "*" }
	local answer, why, code = ask { method = "PUT", body = json.encode(marker), headers = only }
	return answer and answer.headers.etag, why, code
end

return { discover = aws.asg(), marker = { read = read, write = write }, finish = true, exec = { "etcd" } }

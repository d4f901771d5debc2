// Writes src/schema.ts, the types of every route, from the OpenAPI document of this checkout.
import { writeFile } from "node:fs/promises";
import { URL } from "node:url";
import openapiTS, { astToString } from "openapi-typescript";

const document = new URL("../../../proto/openapi/openapi.json", import.meta.url);
const types = await openapiTS(document, { emptyObjectsUnknown: true, defaultNonNullable: false, silent: true });
await writeFile(new URL("src/schema.ts", import.meta.url), astToString(types));

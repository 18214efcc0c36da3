path "secret/data/holdfast" { capabilities = ["read"] }
path "transit/encrypt/holdfast" { capabilities = ["update"] }
path "transit/decrypt/holdfast" { capabilities = ["update"] }
path "transit/keys/holdfast" { capabilities = ["read"] }
